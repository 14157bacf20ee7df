package offsitecmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/destination"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/internal/offsite"
	"lcfs/internal/units"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const whatFetch = "fetch lost chunks"

func fetchCommand() *cobra.Command {
	master := &target.Master{}
	var asJSON bool
	cmd := &cobra.Command{
		Use: "fetch DEST", Short: "Bring lost content back from the offsite copies",
		Long: `Brings back each chunk that a file or a snapshot needs, and that the running chunkservers cannot give:
all content after 'lcfs restore DEST', or what was lost with too many disks. Present files come before snapshots.
Chunks that only the masters' backups need come last, and their absence is no error.
If you suspect damage that the status does not show yet, run 'lcfs scrub' first.

Run this on a master, or beside the mount of a local volume. It needs no key, and only reads DEST. Programs may work
meanwhile. If you interrupt it, the next run goes on with the rest.

Exit status 0: no chunk is lost any more; 4: DEST lacks some chunks, or has them damaged.`,
		Example: "  lcfs offsite fetch /media/usb\n  lcfs offsite fetch s3://s3.example.com/bucket/team",
		Args:    cli.ExactArgs(1, "a destination"),
		RunE: func(cmd *cobra.Command, args []string) error {
			admin, done, err := master.DialLocal()
			if err != nil {
				return err
			}
			defer done()
			result, err := fetchFrom(cmd.Context(), admin, args[0], cmd.ErrOrStderr())
			if err != nil {
				return cli.Fail(whatFetch, err, "")
			}
			if asJSON {
				return cmp.Or(cli.PrintJSON(cmd.OutOrStdout(), result), result.exitError())
			}
			result.print(cmd.OutOrStdout())
			return result.exitError()
		},
	}
	master.DeclareFlags(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// fetchFrom checks that the destination arg has the cluster's volume, and fetches the lost chunks.
func fetchFrom(ctx context.Context, admin wire.AdminClient, arg string, progress io.Writer) (*fetchResult, error) {
	owner, err := offsite.FetchOwner(ctx, admin)
	if err != nil {
		return nil, err
	}
	spec, err := destination.Resolve(ctx, arg)
	if err != nil {
		return nil, err
	}
	from, err := spec.Open()
	if err != nil {
		return nil, err
	}
	copies, err := offsite.ListCopies(ctx, from)
	if err != nil {
		return nil, err
	}
	copies = slices.DeleteFunc(copies, func(c offsite.Copy) bool { return c.Err != nil })
	if len(copies) > 0 && !slices.ContainsFunc(copies, func(c offsite.Copy) bool { return c.Volume == owner.Volume }) {
		return nil, lcfs.Errorf(whatFetch, lcfs.Invalid, "%s has the copies of another volume", spec).
			WithRemedy("check the address, or name the restored cluster with --data-dir")
	}
	data := client.NewData(client.Config{CID: owner.Cluster})
	defer data.Close()
	f := newFetcher(admin, data, from)
	defer cli.ShowProgress(ctx, progress, f.describeProgress)()
	return f.fetchAll(ctx)
}

// maxFetchExamples is the most chunks that a fetchResult names.
const maxFetchExamples = 20

// fetchResult is the JSON of 'lcfs offsite fetch'.
type fetchResult struct {
	FetchedChunks uint64         `json:"fetched_chunks"`
	FetchedBytes  uint64         `json:"fetched_bytes"`
	MissingChunks uint64         `json:"missing_chunks"`
	DamagedChunks uint64         `json:"damaged_chunks"`
	LostBytes     uint64         `json:"lost_bytes"` // of the missing and the damaged chunks
	Examples      []fetchExample `json:"examples"`

	hasFiles bool // a present file has bytes in a chunk that stays lost
}

// fetchExample is a chunk that stays lost.
type fetchExample struct {
	Chunk   string `json:"chunk"`
	Object  string `json:"object"`
	Problem string `json:"problem"`
}

// addLost counts a chunk whose object has given an error of this kind.
func (r *fetchResult) addLost(c *wire.LostChunk, kind lcfs.Kind) {
	problem, count := "damaged", &r.DamagedChunks
	if kind == lcfs.NotFound {
		problem, count = "missing", &r.MissingChunks
	}
	*count++
	r.LostBytes, r.hasFiles = r.LostBytes+uint64(c.Length), r.hasFiles || c.HasFiles
	if len(r.Examples) < maxFetchExamples {
		r.Examples = append(r.Examples, fetchExample{lcfs.ChunkID(c.Id).String(), objectOf(c).Root.String(), problem})
	}
}

func (r *fetchResult) print(w io.Writer) {
	if r.FetchedChunks == 0 && r.LostBytes == 0 {
		fmt.Fprintln(w, "No file or snapshot lacks a chunk, so there is nothing to fetch.")
		return
	}
	fmt.Fprintf(w, "Fetched %s, %s.\n", units.Count(r.FetchedChunks, "chunk"), cli.Size(r.FetchedBytes))
	for _, e := range r.Examples {
		fmt.Fprintf(w, "chunk %s: object %s is %s\n", e.Chunk, e.Object, e.Problem)
	}
	if more := r.MissingChunks + r.DamagedChunks - uint64(len(r.Examples)); more > 0 {
		fmt.Fprintf(w, "and %d more\n", more)
	}
}

func (r *fetchResult) exitError() error {
	if r.LostBytes == 0 {
		return nil
	}
	remedy := "no present file is affected: 'lcfs status' names the snapshots"
	if r.hasFiles {
		remedy = "'lcfs verify MOUNTPOINT' names the files, and 'lcfs mount --offsite DEST DIR' may have older versions"
	}
	return &cli.Failure{What: whatFetch, Remedy: remedy, Status: cli.ExitDamaged,
		Why: fmt.Sprintf("the destination cannot give %s (%s): %d missing, %d damaged",
			units.Count(r.MissingChunks+r.DamagedChunks, "chunk"), cli.Size(r.LostBytes), r.MissingChunks, r.DamagedChunks)}
}
