package master

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"lcfs/chunkserver"
	"lcfs/internal/status"
	"lcfs/master/internal/admin"
	"lcfs/master/internal/datadir"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// restorableCluster is three masters, of which the third has stopped, and a backup.
type restorableCluster struct {
	t       *testing.T
	first   *Master
	configs []Config
	stops   []func()
	owner   *keys.Identity
	backup  bytes.Buffer
}

func newRestorableCluster(t *testing.T) *restorableCluster {
	r := &restorableCluster{t: t}
	r.first, r.configs, r.stops, r.owner = threeMasters(t)
	mustRestore(t, admin.Backup(r.first.self, &r.backup))
	r.stops[2]()
	return r
}

func (r *restorableCluster) startRestored(id lcfs.ServerID, addr string) (m *Master, stop func()) {
	c := testConfig(r.t)
	c.ID, c.Listen, c.Masters = id, addr, []string{r.configs[0].Listen, r.configs[1].Listen}
	mustRestore(r.t, Restore(c, r.owner, bytes.NewReader(r.backup.Bytes())))
	return start(r.t, c)
}

func (r *restorableCluster) stopOldMasters() {
	r.stops[0]()
	r.stops[1]()
}

// startOldMasters starts the two old masters again, and returns their leader.
func (r *restorableCluster) startOldMasters() *Master {
	var masters [2]*Master
	var starting sync.WaitGroup
	for i := range masters {
		starting.Go(func() { masters[i], r.stops[i] = start(r.t, r.configs[i]) })
	}
	starting.Wait()
	r.first = awaitLeading(r.t, masters[:]...).m
	return r.first
}

// wantUndisturbed checks that the first master leads, after it has had time for some questions.
func (r *restorableCluster) wantUndisturbed() *leader {
	r.t.Helper()
	time.Sleep(15 * time.Second)
	l := r.first.leading.Load()
	if l == nil {
		r.t.Fatal("the first master leads no more")
	}
	return l
}

func hasReasonWith(s *status.Cluster, text string) bool {
	return slices.ContainsFunc(s.Reasons, func(r status.Reason) bool { return strings.Contains(r.What, text) })
}

// TestSuccessorStopsMasters: a restored master serves nothing while the old ones work. Once a new
// restore has a chunkserver, it stops them, under any name, and although they have the later
// incarnation.
func TestSuccessorStopsMasters(t *testing.T) {
	t.Parallel()
	for _, id := range []lcfs.ServerID{"master-3", "master-1"} {
		runCase(t, string(id), func(t *testing.T) {
			r := newRestorableCluster(t)
			mustRestore(t, r.first.leading.Load().beginNextIncarnation(7))
			next, stop := r.startRestored(id, r.configs[2].Listen)
			s := r.wantUndisturbed().reporter.Status()
			if s.Masters[2].Alive || !hasReasonWith(s, "a restored master answers in the place of master-3") {
				t.Errorf("the status misses the restored master: %+v", s.Reasons)
			}
			newMount(t, next).wantHello(&wire.Hello{}, lcfs.Unavailable)

			r.stopOldMasters()
			stop()
			next, stop = r.startRestored(id, r.configs[2].Listen)
			newServer(t, next, "cs-1", 1)
			for range 2 { // the second time, the successor is down
				for _, c := range r.configs[:2] {
					startDuplicateMaster(t, c, fmt.Sprintf("replaced by %s at %s", id, next.Addr()))()
					mustGet(os.Stat(filepath.Join(c.Dir, datadir.StateFile)))
				}
				stop()
			}
		})
	}
}

// TestTrialStopsNoMaster: a trial at another address knows the real masters, and has a chunkserver.
// A chunkserver then claims a succession at the address of the third master.
func TestTrialStopsNoMaster(t *testing.T) { inVirtualTime(t, testTrialStopsNoMaster) }

func testTrialStopsNoMaster(t *testing.T) {
	r := newRestorableCluster(t)
	r.stopOldMasters()
	trial, _ := r.startRestored("master-3", freeAddress(t))
	newServer(t, trial, "cs-1", 1)
	r.startOldMasters()
	trial.self.FindLeader(t.Context()) // passes on its address
	mustRestore(t, r.first.leading.Load().beginNextIncarnation(1))
	r.wantUndisturbed()

	stop := claimSuccession(t, r.configs[2].Listen, join(t, r.first, lcfs.RoleChunkserver, "cs-2"))
	r.wantUndisturbed()
	stop()
	claimSuccession(t, r.configs[2].Listen, trial.self.Dir.Identity)
	harness.Await(t, "the same claim of a master to count", func() bool { return r.first.succession.found.Load() != nil })
}

// tryToAttach returns the answer of a master to a new chunkserver.
func tryToAttach(t *testing.T, m *Master, id string) error {
	conn := mustGet(memnet.Of(t).Master(join(t, m, lcfs.RoleChunkserver, id))(m.Addr()))
	defer conn.Close()
	stream := mustGet(wire.NewControlClient(conn).Stream(t.Context()))
	mustRestore(t, stream.Send(reportAttach(&wire.Attach{Boot: 1, Addr: "127.0.0.1:1"})))
	_, err := stream.Recv()
	return wire.FromStatus(err)
}

// TestOnlyNewRestoreTakesOver: a restored master that has heard of the old leader takes no
// chunkserver, at any address, although the old masters fall silent and it restarts. Only a trial
// at another address serves mounts. Its own backup makes a master that is free.
func TestOnlyNewRestoreTakesOver(t *testing.T) {
	t.Parallel()
	for name, forMounts := range map[string]lcfs.Kind{"in place": lcfs.Unavailable, "trial": 0} {
		runCase(t, name, func(t *testing.T) {
			r := newRestorableCluster(t)
			newServer(t, r.first, "cs-0", 1)
			r.backup.Reset()
			mustRestore(t, admin.Backup(r.first.self, &r.backup))
			addr := r.configs[2].Listen
			if name == "trial" {
				addr = freeAddress(t)
			}
			next, stop := r.startRestored("master-3", addr)
			if s := next.leading.Load().reporter.Status(); strings.Contains(fmt.Sprint(s.Reasons), "lcfs-chunkserver.master") {
				t.Errorf("the status sends chunkservers to a master that takes none: %+v", s.Reasons)
			}
			r.stopOldMasters()
			for _, server := range []string{"cs-1", "cs-2"} {
				time.Sleep(time.Minute)
				if err := tryToAttach(t, next, server); lcfs.KindOf(err) != lcfs.Unavailable {
					t.Fatalf("%s gets %v, want a refusal", server, err)
				}
				if s := next.leading.Load().reporter.Status(); !hasReasonWith(s, "have worked since the restore") {
					t.Errorf("the status misses the old masters: %+v", s.Reasons)
				}
				newMount(t, next).wantHello(&wire.Hello{}, forMounts)
				stop()
				next, stop = start(t, next.cfg)
			}
			r.backup.Reset()
			mustRestore(t, admin.Backup(next.self, &r.backup))
			stop()
			next, _ = r.startRestored("master-3", addr)
			mustRestore(t, tryToAttach(t, next, "cs-3"))
		})
	}
}

// TestRestoreBesideLeaderlessMaster: the operator restores the leader, whose follower still names
// it. The restored master only waits for an election. A master that joins it is no old one.
func TestRestoreBesideLeaderlessMaster(t *testing.T) {
	inVirtualTime(t, testRestoreBesideLeaderlessMaster)
}

func testRestoreBesideLeaderlessMaster(t *testing.T) {
	r := newRestorableCluster(t)
	time.Sleep(2 * time.Second)
	r.stops[0]()
	next, _ := r.startRestored("master-1", r.configs[0].Listen)
	if err := tryToAttach(t, next, "cs-1"); lcfs.KindOf(err) != lcfs.Unavailable {
		t.Fatalf("during the election, a chunkserver gets %v", err)
	}
	c := testConfig(t)
	c.ID = "master-4"
	mustRestore(t, Join(t.Context(), c, mustGet(next.CreateToken(lcfs.RoleMaster, time.Minute))))
	start(t, c)
	time.Sleep(20 * time.Second)
	mustRestore(t, tryToAttach(t, next, "cs-2"))
}

// TestReplacedMasterNamesChanges: the old masters commit before the backup, and then some times
// before the restore and while their successor is down. They restart before they hear of it.
func TestReplacedMasterNamesChanges(t *testing.T) {
	t.Parallel()
	for _, count := range []int{0, 3} {
		runCase(t, fmt.Sprint(count), func(t *testing.T) {
			r := newRestorableCluster(t)
			var times []string
			createFiles := func(count int) {
				f := newMount(t, r.first)
				f.wantHello(&wire.Hello{}, 0)
				for range count {
					root, _ := f.inode(lcfs.RootIno)
					ino := f.newRange()
					time.Sleep(time.Until(time.Now().Truncate(time.Second).Add(time.Second)))
					times = append(times, formatTime(time.Now().UnixNano()))
					f.must(commit(create(root, ino, fmt.Sprintf("%032d", ino))))
				}
				f.cancel()
				time.Sleep(time.Minute) // so that the next mount waits for no lease
			}
			createFiles(1)
			r.backup.Reset()
			mustRestore(t, admin.Backup(r.first.self, &r.backup))
			createFiles(min(count, 1))
			r.stopOldMasters()
			next, stop := r.startRestored("master-3", r.configs[2].Listen)
			r.backup.Reset()
			mustRestore(t, admin.Backup(next.self, &r.backup))
			stop()
			next, stop = r.startRestored("master-3", r.configs[2].Listen) // must not forget the first backup
			newServer(t, next, "cs-1", 1)
			stop()
			r.startOldMasters()
			time.Sleep(time.Minute)
			createFiles(max(count-1, 0))
			r.stopOldMasters()
			start(t, next.cfg)

			want := "may have changes that its successor lacks"
			if count > 0 {
				want = fmt.Sprintf("has confirmed 3 changes of files that its successor lacks, from %s to %s", times[1], times[3])
			}
			for _, c := range slices.Repeat(r.configs[:2], 2) { // the second time, the mark answers
				startDuplicateMaster(t, c, want)()
				mark := string(mustGet(os.ReadFile(filepath.Join(c.Dir, datadir.ReplacedFile))))
				if _, changes, _ := strings.Cut(mark, "\n"); strings.HasPrefix(changes, want) != (count > 0) {
					t.Errorf("the mark of %s is %q", c.ID, mark)
				}
			}
		})
	}
}

type falseSuccessor struct{ wire.UnimplementedAdminServer }

func (falseSuccessor) GetLineage(context.Context, *wire.LineageRequest) (*wire.LineageReply, error) {
	return &wire.LineageReply{Restored: 1, Succeeded: 1}, nil
}

func claimSuccession(t *testing.T, addr string, as *pki.Identity) (stop func()) {
	server := grpc.NewServer(grpc.Creds(credentials.NewTLS(as.ServerTLS())))
	wire.RegisterAdminServer(server, falseSuccessor{})
	listener := mustGet(memnet.Of(t).Listen(addr))
	go func() { _ = server.Serve(listener) }()
	stop = sync.OnceFunc(server.Stop)
	t.Cleanup(stop)
	return stop
}

// TestSuccessorKeepsMembers: masters that cannot reach their successor begin no incarnation for its
// mount, nor for its idle chunkserver after a restart. A later restore gets that chunkserver.
func TestSuccessorKeepsMembers(t *testing.T) { inVirtualTime(t, testSuccessorKeepsMembers) }

func testSuccessorKeepsMembers(t *testing.T) {
	w := newCheckedCluster(t, 1, 1)
	old := w.m.cfg
	var backup bytes.Buffer
	mustRestore(t, admin.Backup(w.m.self, &backup))
	restore := func() {
		w.stop()
		c := testConfig(t)
		c.Listen = old.Listen
		mustRestore(t, Restore(c, w.owner, bytes.NewReader(backup.Bytes())))
		w.m, w.stop = start(t, c)
		harness.Await(t, "the chunkserver", func() bool { return len(w.m.leading.Load().servers.Streams()) == 1 })
		time.Sleep(time.Second)
	}
	restore()
	position := w.m.leading.Load().term.Position()
	w.stopServer(0)
	w.stop()

	w.m, w.stop = start(t, old)
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { _ = chunkserver.Run(t.Context(), w.servers[0].cfg, nil) })
	time.Sleep(2 * returnWait)
	l := w.m.leading.Load()
	if !hasReasonWith(l.reporter.Status(), "have replaced these") {
		t.Error("the status does not mention the successor")
	}
	newMount(t, w.m).wantHello(&wire.Hello{Position: position}, lcfs.Unavailable)
	forged := &wire.LogPosition{Incarnation: 1, Succeeded: 1, SuccessionProof: position.SuccessionProof}
	newMount(t, w.m).wantHello(&wire.Hello{Position: forged}, 0)
	if l.term.Cluster().Incarnation != 1 || len(l.servers.Streams()) > 0 {
		t.Error("the old master has taken a member of its successor")
	}
	restore()
}

// TestRemovalAfterFire: the backup calls both burnt chunkservers alive, yet neither can stand in
// for the other.
func TestRemovalAfterFire(t *testing.T) { inVirtualTime(t, testRemovalAfterFire) }

func testRemovalAfterFire(t *testing.T) {
	w := newCheckedCluster(t, 2, 2)
	w.write(1000, true)
	w.awaitHealthy(2)
	var backup bytes.Buffer
	mustRestore(t, admin.Backup(w.m.self, &backup))
	w.stop()
	c := testConfig(t)
	mustRestore(t, Restore(c, w.owner, &backup))
	m, _ := start(t, c)
	for _, want := range []lcfs.Kind{lcfs.Busy, lcfs.Invalid} {
		if _, err := m.leading.Load().admin.Remove(t.Context(), "cs-0", false); lcfs.KindOf(err) != want {
			t.Errorf("got %v, want %v", err, want)
		}
		time.Sleep(time.Minute)
	}
}
