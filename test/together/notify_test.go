package together

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lcfs/internal/status"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// callForHelp lets the machines of a master and of a chunkserver watch, while another chunkserver
// is away. The repairs change the health in steps, so the number of messages is open.
func (r *rig) callForHelp() {
	r.awaitSpare()
	servers, receiver := r.listServers("chunkserver"), cluster.NewReceiver(r)
	victim := chooseOne(r, servers[1:]...)
	var watchers []*cluster.Watcher
	hosts := []string{chooseOne(r, r.listServers("master")...), servers[0]}
	for _, server := range hosts {
		r.note("  the machine of %s watches", server)
		w := r.NewWatcher(r, server, receiver, "2s")
		defer w.Kill()
		w.Start(r)
		watchers = append(watchers, w)
	}
	endExcuse := r.excuse("", chunkservers-1)
	r.stopServer(victim)
	receiver.Take(r, "trouble", victim)
	r.startServer()
	r.awaitSpare()
	endExcuse()
	r.awaitStatus("that "+victim+" is back", func(s *status.Cluster) bool {
		return !slices.ContainsFunc(s.Reasons, func(why status.Reason) bool {
			return string(why.Server) == victim && why.CallsForHelp() // a restore leaves a note on its quarantine
		})
	})
	receiver.Take(r, "", "no longer in trouble: ")
	for _, w := range watchers {
		harness.Output(r, w.Command("notify", "test"))
		receiver.Take(r, "test", "")
		harness.Output(r, w.Command("notify", "off"))
	}
	r.awaitStatus("that the masters expect no watcher", func(s *status.Cluster) bool {
		isOurs := func(w status.Watcher) bool { return slices.Contains(hosts, string(w.Server)) }
		return !slices.ContainsFunc(s.Watchers, isOurs)
	})
}

// nameMissingProgram gives a watcher a mail program that does not exist. The command and the status
// must say so, until the program is installed.
func (r *rig) nameMissingProgram() {
	r.awaitVoters()
	host, mail := chooseOne(r, r.listServers("master")...), filepath.Join(r.TempDir(), "mail")
	r.note("  the machine of %s watches", host)
	w := r.NewWatcher(r, host, cluster.NewReceiver(r), "1m")
	defer w.Kill()
	said, err := w.Command("notify", "set", "--command", mail+" ops", "--data-dir", r.dataDir(host)).CombinedOutput()
	if err != nil || !strings.Contains(string(said), mail+" is not found") {
		r.Fatalf("'notify set' ends with %v: %s", err, said)
	}
	w.Start(r)
	warning := "the machine of " + host + " cannot deliver its calls for help, as a program"
	r.awaitStatus(warning, func(s *status.Cluster) bool { return hasReason(s, warning) })
	r.Must(os.Symlink("/bin/true", mail))
	r.awaitStatus("that the program is found", func(s *status.Cluster) bool { return !hasReason(s, warning) })
	harness.Output(r, w.Command("notify", "off"))
	r.awaitStatus("that the masters expect no watcher", func(s *status.Cluster) bool {
		return !slices.ContainsFunc(s.Watchers, func(w status.Watcher) bool { return string(w.Server) == host })
	})
}
