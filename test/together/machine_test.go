package together

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"lcfs/internal/status"
)

// machine is a master and a chunkserver with a host name of their own.
type machine struct{ name, master, chunkserver string }

// makeMachine restarts a master and a chunkserver under a new host name.
func (r *rig) makeMachine() machine {
	m := machine{master: chooseOne(r, r.listServers("master")...),
		chunkserver: chooseOne(r, r.listServers("chunkserver")...)}
	m.name = "host-of-" + m.master
	r.note("  %s and %s move to %s", m.master, m.chunkserver, m.name)
	program := filepath.Join(r.Dir, m.name)
	r.Must(os.WriteFile(program, fmt.Appendf(nil, `#!/bin/sh
exec unshare --uts sh -c 'hostname "$0" && exec "$@"' %s %q "$@"
`, m.name, r.Command().Path), 0o755))
	r.awaitVoters()
	r.awaitSpare()
	for _, server := range []string{m.master, m.chunkserver} {
		r.Must(r.SetProgram(server, program))
		r.End(server)
	}
	r.Up(r)
	r.awaitMachine(m, status.Alive)
	r.awaitVoters()
	r.awaitSpare()
	return m
}

func (r *rig) awaitMachine(m machine, state string) {
	r.awaitStatus("that "+m.name+" is "+state, func(s *status.Cluster) bool {
		on, _ := s.FindServersOn(m.name)
		return len(on) == 2 && on[0].State == state && on[1].State == state
	})
}

// retireMachine replaces a machine that runs. A project may need all chunkservers.
func (r *rig) retireMachine() {
	defer r.excuse("", chunkservers-1)()
	r.replaceMachine(r.makeMachine(), 3*time.Second)
}

// loseMachine replaces a machine that has died.
func (r *rig) loseMachine() {
	defer r.excuse("", chunkservers-1)()
	m := r.makeMachine()
	r.note("  %s dies", m.name)
	r.Kill(r, m.master)
	r.Kill(r, m.chunkserver)
	r.away, r.awaySince = m.chunkserver, time.Now()
	r.awaitMachine(m, status.Dead)
	r.replaceMachine(m, 100*time.Millisecond)
}

// replaceMachine takes a machine out, and lets new servers join. Up to two runs of the command are
// killed first, each within killWithin.
func (r *rig) replaceMachine(m machine, killWithin time.Duration) {
	others := slices.DeleteFunc(r.listServers("master"), func(name string) bool { return name == m.master })
	remove := []string{"cluster", "remove", m.name, "--yes", "--data-dir", r.dataDir(chooseOne(r, others...))}
	for range r.Rand.IntN(3) {
		cmd := r.Command(remove...)
		r.Must(cmd.Start())
		time.Sleep(time.Duration(r.Rand.Int64N(int64(killWithin))))
		_ = cmd.Process.Kill() // it may have ended
		r.note("  an early 'lcfs cluster remove' ends with %v", cmd.Wait())
	}
	r.lcfs(remove...)
	r.discardServer(m.master)
	r.discardServer(m.chunkserver)
	r.awaitStatus("that only "+m.name+" is out", func(s *status.Cluster) bool {
		on, _ := s.FindServersOn(m.name)
		return len(on) == 0 && len(s.ListPlacements()) == masters+chunkservers-2
	})
	r.rest()
	r.addServers("master", masters)
	r.addServers("chunkserver", chunkservers)
	r.awaitSpare()
}
