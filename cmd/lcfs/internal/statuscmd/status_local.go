//go:build linux && !portable

package statuscmd

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/internal/status"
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
	s.PlanUpgrade(describeInstallation(mounts))
	s.nameStoppedPrograms()
}

// nameStoppedPrograms adds the commands of the stopped programs that run on this machine.
func (s *statusReport) nameStoppedPrograms() {
	for _, m := range s.Mounts {
		for i, p := range m.Stopped {
			m.Stopped[i].Command = findCommand(p)
		}
	}
}

// findCommand returns the name of a program, or "" if no process here has its pid and its start.
func findCommand(p status.Program) string {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", p.PID))
	open, closed := bytes.IndexByte(stat, '('), bytes.LastIndexByte(stat, ')')
	const startField = 22 - 3 // of proc_pid_stat(5), counted from behind the name
	fields := bytes.Fields(stat[closed+1:])
	if len(fields) <= startField || string(fields[startField]) != fmt.Sprint(p.Started) {
		return ""
	}
	return string(stat[open+1 : closed])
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

// describeInstallation describes this program. mounts are this machine's mounts of the cluster.
func describeInstallation(mounts []localMount) status.Installation {
	here := status.Installation{Host: status.ThisHost(), Version: cli.Version()}
	if i := slices.IndexFunc(mounts, func(m localMount) bool { return m.process.DataDir != "" }); i >= 0 {
		here.Command = "lcfs mount --replace " + cli.QuoteForShell(mounts[i].point)
	}
	return here
}
