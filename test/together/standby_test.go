package together

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"lcfs/internal/status"
)

// letStandbyLead makes two masters standbys and stops the third, so that a standby has to lead. The
// third must get the lead back. One standby stays for the later actions.
func (r *rig) letStandbyLead() {
	program := filepath.Join(r.Dir, "standby")
	const script = "#!/bin/sh\n[ \"$1\" != master ] || set -- \"$@\" --standby\nexec %q \"$@\"\n"
	r.Must(os.WriteFile(program, fmt.Appendf(nil, script, r.Command().Path), 0o755))
	heir := r.Leader()
	standbys := slices.DeleteFunc(r.listServers("master"), func(name string) bool { return name == heir })
	for _, name := range standbys {
		r.note("  %s becomes a standby", name)
		r.restartMasterAs(name, program)
	}
	r.stopServer(heir)
	r.awaitLeaderOfKind("that a standby leads", true)
	r.rest()
	r.startServer()
	r.awaitLeaderOfKind("that "+heir+" has the lead back", false)
	r.restartMasterAs(chooseOne(r, standbys...), "")
	r.awaitSpare()
}

func (r *rig) restartMasterAs(name, program string) {
	r.awaitVoters()
	r.Must(r.SetProgram(name, program))
	r.End(name)
	r.Up(r)
	r.awaitVoters()
}

func (r *rig) awaitLeaderOfKind(what string, isStandby bool) {
	r.awaitStatus(what, func(s *status.Cluster) bool {
		return slices.ContainsFunc(s.Masters, func(m status.Master) bool { return m.Leader && m.Standby == isStandby })
	})
}

// restartReplaced starts the masters that a restore has replaced. They are a majority of the old
// masters, and must stop by themselves.
func (r *rig) restartReplaced(names []string) {
	r.note("  the replaced %v start again", names)
	for _, name := range names {
		r.renameMark(name, ".left", ".joined")
	}
	r.Up(r)
	for _, name := range names {
		r.awaitOwnStatus(r.dataDir(name), "that "+name+" is replaced", func(s *status.Cluster) bool {
			return s.Leaderless != nil && s.Leaderless.IsReplaced
		})
	}
	for _, name := range names {
		r.discardServer(name)
	}
	r.Up(r) // takes their addresses out of the commands' environment
}
