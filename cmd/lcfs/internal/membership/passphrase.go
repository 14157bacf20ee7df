package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

var errWrongPassphrase = errors.New("the passphrase is wrong")

// Passphrase gets the passphrase of a protected key for one command, and remembers it for the
// command's further keys.
type Passphrase struct {
	File string // the value of --passphrase-file
	// AskElsewhere, if set, asks a person if there is no terminal.
	AskElsewhere func(ctx context.Context, prompt string) (string, error)

	last string
}

// Declare declares --passphrase-file.
func (p *Passphrase) Declare(cmd *cobra.Command) {
	cmd.Flags().StringVar(&p.File, "passphrase-file", "", "file with the passphrase of a protected key, instead of asking")
}

// OpenKey returns the key in the file at path. A person has three tries.
func (p *Passphrase) OpenKey(ctx context.Context, path string) (*keys.Identity, error) {
	const tries = 3
	f, err := keys.ReadFile(path)
	if err != nil {
		return nil, cli.Fail("read the volume's key", err, KeyRemedy)
	}
	if !f.IsProtected() {
		return f.Open("")
	}
	what, prompt := "open the key in "+path, "Passphrase for the lcfs volume "+
		cmp.Or(VolumeNameIn(filepath.Dir(path)), f.Volume.String()[:12])+": "
	if f.Volume == (lcfs.VolumeID{}) {
		prompt = "Passphrase for the new lcfs volume: "
	}
	for try := 0; ; try++ {
		id, err := f.Open(p.last)
		debug.FreeOSMemory() // scrypt has taken 256 MiB
		switch {
		case lcfs.KindOf(err) != lcfs.Unauthenticated:
			return id, cli.Fail(what, err, KeyRemedy)
		case try == tries || p.File != "" && p.last != "":
			return nil, cli.Fail(what, errWrongPassphrase,
				"try again; if it is lost, run 'lcfs key restore' with a recovery copy")
		case try == 1:
			prompt = "That was wrong. " + prompt
		}
		if p.last, err = p.read(ctx, prompt); err != nil {
			return nil, cli.Fail(what, err, "run this in a terminal, or give --passphrase-file FILE")
		}
	}
}

func (p *Passphrase) read(ctx context.Context, prompt string) (string, error) {
	if p.File != "" {
		return cli.ReadPassphraseFile(ctx, p.File)
	}
	text, err := cli.AskAtTerminal(ctx, prompt)
	if errors.Is(err, cli.ErrNoTerminal) && p.AskElsewhere != nil {
		return p.AskElsewhere(ctx, prompt)
	}
	return text, err
}

// ListKeyFiles returns the readable key files of a state directory or a key directory, by path. It
// includes the keys of replaced clusters and those that were put aside, but no further volume's.
func ListKeyFiles(dir string) map[string]*keys.File {
	all := map[string]*keys.File{}
	for _, below := range []string{"", "*/", earlierPrefix + "*/*/"} {
		names, _ := fs.Glob(os.DirFS(dir), below+KeyFile+"*") // the pattern is well-formed
		for _, name := range names {
			if f, err := keys.ReadFile(filepath.Join(dir, name)); err == nil {
				all[filepath.Join(dir, name)] = f
			}
		}
	}
	return all
}

// WarnOfUnprotected warns if the new key in the membership dir has no passphrase, although another
// key of the state directory has one.
func WarnOfUnprotected(w io.Writer, dir string) {
	all := ListKeyFiles(filepath.Dir(dir))
	if own := all[filepath.Join(dir, KeyFile)]; own != nil && !own.IsProtected() &&
		slices.ContainsFunc(slices.Collect(maps.Values(all)), (*keys.File).IsProtected) {
		fmt.Fprintf(w, "lcfs: warning: unlike an earlier key, the key in %s has no passphrase; run '%s'\n", dir,
			cli.NameVolume("lcfs key protect", VolumeNameIn(dir)))
	}
}
