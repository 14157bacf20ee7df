package offsitecmd

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/destination"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/internal/offsite"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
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

The command first says how much room the chunks need. It warns, and asks at a terminal, if they do not fit, or if the
cluster may then delete scheduled snapshots.

Run this on a master, or beside the mount of a local volume. It needs no key, and only reads DEST. Programs may work
meanwhile. If you interrupt it, the next run goes on with the rest.

Exit status 0: no chunk is lost any more; 4: DEST lacks some chunks, or has them damaged; 1: another error, such as
a download that DEST refuses.`,
		Example: "  lcfs offsite fetch /media/usb\n  lcfs offsite fetch s3://s3.example.com/bucket/team",
		Args:    cli.ExactArgs(1, "a destination"),
		RunE: func(cmd *cobra.Command, args []string) error {
			admin, done, err := master.DialLocal()
			if err != nil {
				return err
			}
			defer done()
			result, err := fetchFrom(cmd, admin, args[0])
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
	cli.DeclareYes(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// fetchFrom checks that the destination arg has the cluster's volume, and fetches the lost chunks.
func fetchFrom(cmd *cobra.Command, admin wire.AdminClient, arg string) (*fetchResult, error) {
	ctx := cmd.Context()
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
	room, err := f.confirmRoom(cmd)
	if err != nil {
		return nil, err
	}
	f.began = time.Now()
	defer cli.ShowProgress(ctx, cmd.ErrOrStderr(), f.describeProgress)()
	result, err := f.fetchAll(ctx)
	if err == nil {
		result.Room = room
	}
	return result, err
}

// fetchRoom is the leader's forecast before a fetch, in bytes on the chunkservers' disks.
type fetchRoom struct {
	Needed          uint64 `json:"needed_bytes"`
	Free            uint64 `json:"free_bytes"`
	Spare           uint64 `json:"spare_bytes"`
	SnapshotsAtRisk uint32 `json:"snapshots_at_risk"`
}

// confirmRoom says how much room the fetch needs, and warns if the disks have too little. The
// result is nil if no chunk is lost, or the leader makes no forecast.
func (f *fetcher) confirmRoom(cmd *cobra.Command) (*fetchRoom, error) {
	lost, endProgress := false, cli.ShowProgress(cmd.Context(), cmd.ErrOrStderr(), f.describeProgress)
	page, err := f.listLost(cmd.Context(), func(c *wire.LostChunk) { lost = lost || !c.OnlyForBackups })
	if endProgress(); err != nil || !lost || page.Room == nil {
		return nil, err
	}
	r := &fetchRoom{Needed: page.Room.Needed, Free: page.Room.Free, Spare: page.Room.Spare}
	if r.Needed+r.Spare > r.Free {
		r.SnapshotsAtRisk = page.Room.Snapshots
	}
	cmd.PrintErrf("With all replicas, the chunks need %s on the disks, which have room for %s.\n",
		cli.Size(r.Needed), cli.Size(r.Free))
	if doubt := r.describeDoubt(); doubt != "" {
		return r, cli.ConfirmDoubt(cmd, doubt)
	}
	return r, nil
}

// describeDoubt returns the warning for too little room, or "".
func (r *fetchRoom) describeDoubt() string {
	doubt := "The disks will be nearly full."
	if r.Needed > r.Free {
		doubt = "The disks are too small: some chunks will get fewer replicas, or none."
	}
	switch {
	case r.SnapshotsAtRisk > 0:
		return fmt.Sprintf("%s The cluster may then delete %s, oldest first; a restored one goes only when a program "+
			"finds no room. To keep the snapshots, add at least %s of disk space, or run 'lcfs set protect=365d'.",
			doubt, units.Count(uint64(r.SnapshotsAtRisk), "scheduled snapshot"), cli.Size(r.Needed+r.Spare-r.Free))
	case r.Needed > r.Free:
		return doubt + " Present files come first."
	}
	return ""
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
	Room          *fetchRoom     `json:"room,omitempty"`

	hasFiles bool // a present file has bytes in a chunk that stays lost
}

// fetchExample is a chunk that stays lost.
type fetchExample struct {
	Chunk   string `json:"chunk"`
	Object  string `json:"object"`
	Problem string `json:"problem"`
	Reason  string `json:"reason,omitempty"` // of a medium that cannot read the object
}

// addLost counts a chunk whose object has given this error.
func (r *fetchResult) addLost(c *wire.LostChunk, err error) {
	e := fetchExample{Chunk: lcfs.ChunkID(c.Id).String(), Object: objectOf(c).Root.String(), Problem: "damaged"}
	count := &r.DamagedChunks
	switch lcfs.KindOf(err) {
	case lcfs.NotFound:
		e.Problem, count = "missing", &r.MissingChunks
	case lcfs.IO:
		e.Reason = cli.Reason(err)
	}
	*count++
	r.LostBytes, r.hasFiles = r.LostBytes+uint64(c.Length), r.hasFiles || c.HasFiles
	if len(r.Examples) < maxFetchExamples {
		r.Examples = append(r.Examples, e)
	}
}

func (r *fetchResult) print(w io.Writer) {
	if r.FetchedChunks == 0 && r.LostBytes == 0 {
		fmt.Fprintln(w, "No file or snapshot lacks a chunk, so there is nothing to fetch.")
		return
	}
	fmt.Fprintf(w, "Fetched %s, %s.\n", units.Count(r.FetchedChunks, "chunk"), cli.Size(r.FetchedBytes))
	for _, e := range r.Examples {
		if e.Reason != "" {
			e.Problem += ": " + cli.EscapeMessage(e.Reason)
		}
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
		remedy = "'lcfs verify MOUNTPOINT' names the files; " +
			"'lcfs mount --offsite DEST DIR' reads the intact parts of an object, and may have older versions"
	}
	return &cli.Failure{What: whatFetch, Remedy: remedy, Status: cli.ExitDamaged,
		Why: fmt.Sprintf("the destination cannot give %s (%s): %d missing, %d damaged",
			units.Count(r.MissingChunks+r.DamagedChunks, "chunk"), cli.Size(r.LostBytes), r.MissingChunks, r.DamagedChunks)}
}
