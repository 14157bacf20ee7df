package master

import (
	"bytes"
	"context"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/chunkserver"
	"lcfs/internal/status"
	"lcfs/master/internal/admin"
)

// wantRefusal runs the only chunkserver for a while. It must never count as alive, and the status
// must name a refusal and its remedy.
func (w *checkedCluster) wantRefusal(what, remedy string) {
	w.t.Helper()
	ctx, cancel := context.WithCancel(w.t.Context())
	ended := make(chan error)
	go func() { ended <- chunkserver.Run(ctx, w.servers[0].cfg, nil) }()
	defer func() { cancel(); <-ended }()
	l := w.m.leading.Load()
	time.Sleep(15 * time.Second)
	if l.servers.ListServers()["cs-0"].Attached {
		w.t.Error("the chunkserver has counted as alive")
	}
	s := l.reporter.Status()
	namesRefusal := func(r status.Reason) bool {
		return strings.Contains(r.What, what) && strings.Contains(r.Remedy, remedy)
	}
	if s.Chunkservers[0].State != status.Dead || !slices.ContainsFunc(s.Reasons, namesRefusal) {
		w.t.Errorf("the chunkserver is %s, with the reasons %+v", s.Chunkservers[0].State, s.Reasons)
	}
}

// TestChunkserverRefusesLeader: a chunkserver finds a restored master only by guessing its address.
// That master gets no succession until the operator names it.
func TestChunkserverRefusesLeader(t *testing.T) { inVirtualTime(t, testChunkserverRefusesLeader) }

func testChunkserverRefusesLeader(t *testing.T) {
	w := newCheckedCluster(t, 1, 1)
	var backup bytes.Buffer
	mustRestore(t, admin.Backup(w.m.self, &backup))
	w.stopServer(0)
	w.stop()
	c := testConfig(t)
	mustRestore(t, Restore(c, w.owner, &backup))
	w.m, w.stop = start(t, c)
	_, port, _ := net.SplitHostPort(w.m.Addr())
	for _, disk := range w.servers[0].cfg.Disks {
		mustRestore(t, os.WriteFile(filepath.Join(disk, "masters"), []byte("192.0.2.1:"+port), 0o600))
	}
	w.wantRefusal("cs-0 refuses the leader: the master is restored", `lcfs-chunkserver.master = "`+w.m.Addr())
	if w.m.self.Lineage().Succeeded != 0 {
		t.Error("a chunkserver that refuses has made a successor")
	}
	w.servers[0].cfg.Masters = []string{w.m.Addr()}
	w.start(0)
	if s := w.m.leading.Load().reporter.Status(); s.Chunkservers[0].State != status.Alive || hasReasonWith(s, "refuses") {
		t.Errorf("after the remedy, the chunkserver is %s, with the reasons %+v", s.Chunkservers[0].State, s.Reasons)
	}
}

// TestLeaderRefusesChunkserver: the term in the chunkserver's fence has rotted on all disks.
func TestLeaderRefusesChunkserver(t *testing.T) { inVirtualTime(t, testLeaderRefusesChunkserver) }

func testLeaderRefusesChunkserver(t *testing.T) {
	w := newCheckedCluster(t, 1, 1)
	w.stopServer(0)
	w.stop()
	w.m, w.stop = start(t, w.m.cfg)
	for _, disk := range w.servers[0].cfg.Disks {
		w.change(filepath.Join(disk, "fence"), func(b []byte) []byte { b[20] ^= 1; return b })
	}
	w.wantRefusal("cs-0 is refused by the leader: the chunkserver claims without proof", "delete the file 'fence'")
	for _, disk := range w.servers[0].cfg.Disks {
		mustRestore(t, os.Remove(filepath.Join(disk, "fence")))
	}
	w.start(0)
}
