package admincmd

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/fs"
	"lcfs/internal/keydir"
	"lcfs/internal/status"
	"lcfs/internal/units"
)

// localMount is a mount of the cluster on this machine.
type localMount struct {
	process *daemon.Client
	point   string
}

// addLocalFacts adds the facts that only this machine knows. It skips a mount that is cut off and
// answers too late.
func (s *statusReport) addLocalFacts(ctx context.Context) {
	const patience = 2 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	mounts := s.findLocalMounts(ctx)
	s.LostFound, s.LostFoundAbove = findSalvagedDirs(ctx, mounts)
	s.addInstallation(describeInstallation(mounts))
}

func (s *statusReport) findLocalMounts(ctx context.Context) (all []localMount) {
	host, _ := os.Hostname()
	for _, p := range daemon.Processes(ctx) {
		for _, point := range p.Mounts {
			if slices.ContainsFunc(s.Mounts, func(m status.Mount) bool {
				return m.MountPoint == point && m.Host == host && m.State == "live"
			}) {
				all = append(all, localMount{p, point})
			}
		}
	}
	return all
}

// dirAboveMount is a directory of lost changes in a volume of which this machine shows only parts.
type dirAboveMount struct {
	Mount string `json:"mount"`
	Path  string `json:"path"` // from the top of the volume
}

// findSalvagedDirs returns the directories in which mounts have kept lost changes. Only mounts
// can find them, because names are sealed. So findSalvagedDirs asks one mount of each volume.
func findSalvagedDirs(ctx context.Context, mounts []localMount) (all []string, above []dirAboveMount) {
	all, asked := []string{}, map[string]bool{}
	for _, m := range mounts {
		if asked[m.process.Volume] {
			continue
		}
		dirs, err := m.process.SalvagedDirs(ctx, daemon.Request{Mount: m.point})
		if err != nil {
			continue
		}
		asked[m.process.Volume] = true
		for _, dir := range dirs {
			all = append(all, filepath.Join(m.point, dir))
		}
	}
	for _, m := range mounts {
		if !asked[m.process.Volume] {
			dirs, err := m.process.SalvagedDirsAbove(ctx, daemon.Request{Mount: m.point})
			asked[m.process.Volume] = err == nil
			for _, dir := range dirs {
				above = append(above, dirAboveMount{m.point, dir})
			}
		}
	}
	return all, above
}

// findUnsent lists the files in which mounts of this machine have left changes.
func findUnsent(keyDirs []string) []fs.UnsentFile {
	all := []fs.UnsentFile{}
	for _, dir := range keyDirs {
		_, notReplaced := os.Stat(filepath.Join(dir, settings.ReplacedFile))
		dir = filepath.Join(dir, keydir.UnsentDir)
		files, err := fs.ListUnsent(dir)
		for i := 0; i < len(files) && notReplaced == nil; i++ {
			files[i].Problem = "a restored cluster has replaced this one; move the file into unsent/ beside that one's key"
		}
		if all = append(all, files...); err != nil {
			all = append(all, fs.UnsentFile{Path: dir, Problem: cli.Reason(err)})
		}
	}
	return all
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
