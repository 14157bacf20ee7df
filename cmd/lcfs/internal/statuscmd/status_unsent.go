package statuscmd

import (
	"cmp"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/fs"
	"lcfs/internal/keydir"
	"lcfs/pkg/keys"
	"lcfs/pkg/units"
)

// findUnsent lists the files in which mounts of this machine have left changes.
func findUnsent(keyDirs []string) []fs.UnsentFile {
	all := []fs.UnsentFile{}
	for _, dir := range keyDirs {
		const remedy = "move the file into unsent/ beside that one's key"
		path := filepath.Join(dir, keydir.UnsentDir)
		files, err := fs.ListUnsent(path)
		for i := range files {
			if settings.IsReplaced(dir) {
				files[i].Problem = "a restored cluster has replaced this one; " + remedy
			} else if files[i].Problem == "" && hasOtherCluster(dir, keyDirs) {
				files[i].Problem = "only a mount of this cluster saves them; if a restored cluster has taken its place, " +
					remedy
			}
		}
		if all = append(all, files...); err != nil {
			all = append(all, fs.UnsentFile{Path: path, Problem: cli.Reason(err)})
		}
	}
	return all
}

// hasOtherCluster reports whether the volume of dir is also in another cluster. 'lcfs restore'
// marks no cluster as replaced, because the new one may be a trial.
func hasOtherCluster(dir string, keyDirs []string) bool {
	own, err := keys.ReadFile(filepath.Join(dir, keydir.KeyFile))
	return err == nil && slices.ContainsFunc(keyDirs, func(other string) bool {
		key, err := keys.ReadFile(filepath.Join(other, keydir.KeyFile))
		return err == nil && key.Volume == own.Volume && filepath.Base(other) != filepath.Base(dir) &&
			!settings.IsReplaced(other)
	})
}

func printUnsent(w io.Writer, files []fs.UnsentFile) {
	for _, f := range files {
		what := fmt.Sprintf("%s of changes wait on this machine for %s", cli.Size(uint64(f.Size)),
			units.RoughDuration(time.Since(f.Written)))
		if f.Written.IsZero() {
			what = "cannot be read"
		}
		fmt.Fprintf(w, "unsent  %s  %s: %s\n", cli.Escape(f.Path), what,
			cli.Escape(cmp.Or(f.Problem, "a mount that reaches the servers saves them in lost+found")))
	}
}
