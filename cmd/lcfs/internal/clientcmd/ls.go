package clientcmd

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	iofs "io/fs"
	"math"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// maxListedPath ends the descent into a directory that contains itself, in a damaged volume.
const maxListedPath = 1 << 14

var errEndlessPath = fmt.Errorf("a path has more than %d bytes", maxListedPath)

// lister is one run of ls.
type lister struct {
	volumeFlags
	long, recursive, asJSON bool
	snapshot                string

	cmd           *cobra.Command
	ctx           context.Context // ends with Ctrl-C, or when the servers stay away
	root          *fs.Root
	hidesRecentIn string // the name of the snapshots' directory; "" with --all
	out           *bufio.Writer
	printed       int
	failed        error // the first failure, which is the command's result
}

// listedFile is a file in the JSON.
type listedFile struct {
	Name     string    `json:"name"`
	Path     string    `json:"path"`
	Type     string    `json:"type"` // file, directory, link or other
	Size     int64     `json:"size"`
	Mode     string    `json:"mode"`
	UID      uint32    `json:"uid"`
	GID      uint32    `json:"gid"`
	Modified time.Time `json:"modified"`
	Target   string    `json:"target,omitempty"`
}

func lsCommand() *cobra.Command {
	l := &lister{}
	cmd := &cobra.Command{
		Use: "ls [PATH...]", Short: "List files of the volume, without a mount",
		Long: `Lists the names in each directory PATH, or in the top of the volume. It shows all names, also those that begin with
a dot, and escapes control characters. With several PATHs or with --recursive, it shows whole paths.

` + aboutWildcards,
		Example: "  lcfs ls\n  lcfs ls -l plans\n  lcfs ls \"plans/*.xlsx\"\n  lcfs ls .snapshots\n" +
			"  lcfs ls --from 10m -R --json plans",
		Args: cli.ArgsBetween(0, math.MaxInt, "paths in the volume"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return l.use(cmd, false, func(ctx context.Context, s session) (err error) {
				if l.root, err = s.openRoot(cmd, l.snapshot); err != nil {
					return err
				}
				if err := refuseMisreadPaths(cmd, l.root, args...); err != nil {
					return err
				}
				if !cmd.Flag("all").Changed {
					l.hidesRecentIn, _ = s.SnapshotDir(s.calls) // without an answer, the listing fails, too
				}
				l.cmd, l.ctx = cmd, ctx
				_, err = cli.UntilInterrupted(ctx, func() (string, error) { // a pager may wait for ever
					return "", l.listAll(args)
				})
				return explainPath("ls", err)
			})
		},
	}
	l.declare(cmd)
	declareFrom(cmd, &l.snapshot)
	cmd.Flags().BoolVarP(&l.long, "long", "l", false, "also show permissions, owner, size and time")
	cmd.Flags().BoolVarP(&l.recursive, "recursive", "R", false, "also list the directories below")
	cmd.Flags().BoolVar(&l.asJSON, "json", false, "print JSON")
	cmd.Flags().BoolP("all", "a", false, "in .snapshots, also show the recent snapshots")
	return cmd
}

func (l *lister) listAll(args []string) error {
	paths, hasWildcard, err := expandVolumePaths(l.root, args, allWildcards)
	if err != nil {
		return err
	}
	l.out = bufio.NewWriter(l.cmd.OutOrStdout())
	if len(paths) == 0 {
		paths = []string{"."}
	}
	for _, p := range paths {
		if err := l.noteFailure(l.listPath(p, len(paths) > 1 || hasWildcard || l.recursive)); err != nil {
			return err
		}
	}
	if l.asJSON && l.printed > 0 {
		fmt.Fprintln(l.out, "\n]")
	} else if l.asJSON && l.failed == nil {
		fmt.Fprintln(l.out, "[]")
	}
	return cmp.Or(l.failed, l.out.Flush())
}

// noteFailure lets the listing go on after a path that fails. It returns the errors that end the
// listing.
func (l *lister) noteFailure(err error) error {
	switch {
	case err == nil:
	case l.out.Flush() != nil, l.ctx.Err() != nil, errors.Is(err, errEndlessPath):
		return err
	case l.failed == nil:
		l.failed = err
	default:
		cli.Report(l.cmd.ErrOrStderr(), explainPath("ls", err))
	}
	return nil
}

func (l *lister) listPath(p string, showsPaths bool) error {
	if info, err := l.root.Stat(p); err == nil && info.IsDir() {
		return l.listDir(p, showsPaths)
	}
	info, err := l.root.Lstat(p)
	if err != nil {
		return err
	}
	return l.printEntry(p, p, iofs.FileInfoToDirEntry(info))
}

func (l *lister) listDir(dir string, showsPaths bool) error {
	if len(dir) > maxListedPath {
		return errEndlessPath
	}
	h, err := l.root.Open(dir)
	if err != nil {
		return err
	}
	entries, err := h.ReadDir(0)
	if err = cmp.Or(err, h.Close()); err != nil {
		return err
	}
	if path.Base(dir) == l.hidesRecentIn {
		isRecent := func(e iofs.DirEntry) bool { return strings.HasPrefix(e.Name(), lcfs.RecentPrefix) }
		entries = slices.DeleteFunc(entries, isRecent)
	}
	slices.SortFunc(entries, func(a, b iofs.DirEntry) int { return strings.Compare(a.Name(), b.Name()) })
	for _, e := range entries {
		p := strings.TrimPrefix(strings.TrimSuffix(dir, "/")+"/"+e.Name(), "./")
		shown := e.Name()
		if showsPaths {
			shown = p
		}
		err := l.printEntry(p, shown, e)
		if err == nil && l.recursive && e.IsDir() {
			err = l.listDir(p, true)
		}
		if errors.Is(err, iofs.ErrNotExist) { // another machine may have removed it
			continue
		}
		if err := l.noteFailure(err); err != nil {
			return err
		}
	}
	return nil
}

func (l *lister) printEntry(p, shown string, e iofs.DirEntry) error {
	if !l.long && !l.asJSON {
		_, err := fmt.Fprintln(l.out, cli.Escape(shown))
		return err
	}
	info, err := e.Info()
	if err != nil {
		return err
	}
	f := listedFile{Name: path.Base(p), Path: p, Type: "other", Size: info.Size(),
		Mode: fmt.Sprintf("%04o", fs.AttrOf(info).Mode&0o7777), Modified: info.ModTime()}
	f.UID, f.GID = fs.OwnerOf(info)
	kind, arrow := "?", ""
	switch info.Mode().Type() {
	case 0:
		f.Type, kind = "file", "-"
	case iofs.ModeDir:
		f.Type, kind = "directory", "d"
	case iofs.ModeSymlink:
		if f.Target, err = l.root.Readlink(p); err != nil {
			return err
		}
		f.Type, kind, arrow = "link", "l", " -> "+f.Target
	}
	if l.asJSON {
		return l.printJSON(f)
	}
	_, err = fmt.Fprintf(l.out, "%s%s %5d %5d %12d %s %s\n", kind, info.Mode().Perm().String()[1:], f.UID, f.GID,
		f.Size, f.Modified.Format("2006-01-02 15:04"), cli.Escape(shown+arrow))
	return err
}

// printJSON adds a file to the list, which may be too long for memory.
func (l *lister) printJSON(f listedFile) error {
	text, err := json.Marshal(f)
	if err != nil {
		return err
	}
	before := ","
	if l.printed++; l.printed == 1 {
		before = "["
	}
	_, err = fmt.Fprintf(l.out, "%s\n  %s", before, text)
	return err
}
