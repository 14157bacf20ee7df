package report

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/replicas"
	"lcfs/pkg/lcfs"
)

// healthCase is a cluster and what it is called.
type healthCase struct {
	name    string
	masters []status.Master
	servers []status.Chunkserver
	live    map[int]uint64 // chunks by live replicas
	want    string
	// parts of the reasons, in their order; a part of a remedy comes behind its reason
	reasons string
}

func healthCases() []healthCase {
	server := func(id, state string, sick ...status.SickDisk) status.Chunkserver {
		return status.Chunkserver{ID: lcfs.ServerID(id), State: state, Sick: sick, FailedDisks: uint32(len(sick))}
	}
	master := func(id string, alive, votes bool) status.Master {
		return status.Master{ID: lcfs.ServerID(id), Addr: "there:9400", Alive: alive, Votes: votes}
	}
	masters := func(alive ...bool) (out []status.Master) {
		for i, a := range alive {
			out = append(out, master("m"+string(rune('1'+i)), a, true))
		}
		return out
	}
	a, b, c := server("a", "alive"), server("b", "alive"), server("c", "alive")
	failed := status.SickDisk{Dir: "/srv/x", Failed: true, Why: "structure needs cleaning"}
	hangs := status.SickDisk{Dir: "/srv/x", Why: "the disk does not answer"}
	three := masters(true, true, true)
	return []healthCase{
		{"all well", three, []status.Chunkserver{a, b}, map[int]uint64{2: 5}, status.Healthy, ""},
		{"an only master", masters(true), []status.Chunkserver{a, b}, map[int]uint64{2: 5}, status.Healthy,
			"m1 is the only master|add two others"},
		{"two masters", masters(true, true), []status.Chunkserver{a, b}, map[int]uint64{2: 5}, status.AtRisk,
			"there are two masters|add a third|'lcfs set two-masters=accept'"},
		{"a third master catches up", append(masters(true, true), master("m3", true, false)), []status.Chunkserver{a, b},
			nil, status.AtRisk, "there are two masters|m3 does not vote yet"},
		{"a second master awaits a third", append(masters(true), status.Master{ID: "m2", Alive: true, AwaitsThird: true}),
			[]status.Chunkserver{a, b}, nil, status.Healthy, "m2 votes once a third master is there"},
		{"a server is dead, its chunks are made good", three, []status.Chunkserver{a, b, server("c", "dead")},
			map[int]uint64{2: 5}, status.Degraded,
			"c is dead|'lcfs drain c'"},
		{"a dead server was drained", three, []status.Chunkserver{a, b, server("c", "left")}, map[int]uint64{2: 5},
			status.Healthy, ""},
		{"a server has never come", three, []status.Chunkserver{a, b, {ID: "c", State: "dead", NeverServed: true}}, nil,
			status.Degraded, "c has joined, but never served|'lcfs drain c'"},
		{"a server is silent", three, []status.Chunkserver{a, b, server("c", "suspect")}, nil, status.Degraded,
			"c does not answer"},
		{"a disk has failed, its chunks are made good", three, []status.Chunkserver{a, b, server("c", "alive", failed)},
			map[int]uint64{2: 5}, status.Degraded,
			"disk /srv/x of c has failed: structure needs cleaning|stop c, replace or repair the disk"},
		{"a disk hangs", three, []status.Chunkserver{a, server("b", "alive", hangs)}, map[int]uint64{2: 5}, status.Degraded,
			"disk /srv/x of b gets nothing new|log of b"},
		{"the disks of a dead server are not looked at", three, []status.Chunkserver{a, b, server("c", "dead", failed)},
			nil, status.Degraded, "c is dead"},
		{"fewer copies", three, []status.Chunkserver{a, b, c}, map[int]uint64{1: 1, 2: 5}, status.AtRisk,
			"1 chunk with only one replica|wait"},
		{"fewer servers than copies", three, []status.Chunkserver{a}, nil, status.AtRisk,
			"2 replicas of each chunk are wanted|'lcfs set replicas=1'"},
		{"silent servers are no reason for fewer copies", three, []status.Chunkserver{a, server("b", "suspect")}, nil,
			status.AtRisk, "2 replicas of each chunk are wanted|bring back the chunkservers that do not answer"},
		{"a chunk without a replica", three, []status.Chunkserver{a, b, server("c", "dead")}, map[int]uint64{0: 2},
			status.Unavailable,
			"2 chunks without a replica|bring back|c is dead"},
		{"no server", three, []status.Chunkserver{server("a", "dead")}, nil, status.Unavailable,
			"no chunkserver serves|a is dead"},
		{"one of three masters", masters(true, true, false), []status.Chunkserver{a, b}, nil, status.AtRisk,
			"m3 is dead; files work, but the cluster stops if another master fails|'lcfs drain m3'"},
		{"one of five masters", masters(true, true, true, true, false), []status.Chunkserver{a, b}, nil, status.Degraded,
			"m5 is dead|'lcfs drain m5'"},
		{"a master that follows", append(masters(true), master("m2", true, false)), []status.Chunkserver{a, b}, nil,
			status.Degraded, "m2 does not vote yet|wait"},
		{"a master that has never come", append(masters(true), master("m2", false, false)), []status.Chunkserver{a, b},
			nil, status.Degraded,
			"m2 does not vote, and does not run|'lcfs drain m2'"},
		{"the leader cannot be reached", []status.Master{{ID: "m1", Addr: "there:9400", Leader: true, Votes: true},
			three[1], three[2]}, []status.Chunkserver{a, b}, nil, status.AtRisk,
			"m1 leads, but the other masters cannot connect|there:9400"},
	}
}

// reachCases are clusters whose servers run, but do not all reach the leader, or it them.
func reachCases() []healthCase {
	m1, m2 := status.Master{ID: "m1", Alive: true, Votes: true}, status.Master{ID: "m2", Alive: true, Votes: true}
	closed := status.Master{ID: "m3", Addr: "there:9400", Host: "c", Votes: true, Unreachable: true}
	a, b := status.Chunkserver{ID: "a", State: "alive"}, status.Chunkserver{ID: "b", State: "alive"}
	x, y := status.Chunkserver{ID: "x", State: "unknown"}, status.Chunkserver{ID: "y", State: "unknown"}
	one := []status.Master{m1}
	return []healthCase{
		{"a master's port is closed", []status.Master{m1, m2, closed}, []status.Chunkserver{a, b}, nil, status.AtRisk,
			"m3 runs, but the leader cannot connect to its port 9400|firewall of c"},
		{"a new leader", one, []status.Chunkserver{a, x}, map[int]uint64{2: 5}, status.Degraded,
			"has not heard from x yet|wait"},
		{"a restored master", one, []status.Chunkserver{x, y}, map[int]uint64{0: 5}, status.Degraded,
			"has not heard from x, y yet|lcfs-chunkserver.master = "},
		{"a server does not find the masters", one, []status.Chunkserver{a, b, {ID: "c", State: "dead", Astray: true}},
			nil, status.Degraded, "c has never reported to this leader|lcfs-chunkserver.master = "},
	}
}

// TestHealth holds what a cluster is called, and that each reason names what it is about, and what
// to do.
func TestHealth(t *testing.T) {
	t.Parallel()
	for _, k := range slices.Concat(healthCases(), reachCases()) {
		f := newDiagnosis(2)
		f.Masters, f.Chunkservers = k.masters, k.servers
		for live, chunks := range k.live {
			f.Chunks.ByReplicas[live] = chunks
		}
		health, reasons := f.judgeHealth()
		rest, ok := joinReasons(reasons), health == k.want && (len(reasons) == 0) == (k.reasons == "")
		for part := range strings.SplitSeq(k.reasons, "|") {
			_, after, found := strings.Cut(rest, part)
			rest, ok = after, ok && found
		}
		if !ok || slices.ContainsFunc(reasons, func(r status.Reason) bool { return r.What == "" || r.Remedy == "" }) {
			t.Errorf("%s: %s, want %s because of %q:\n%s", k.name, health, k.want, k.reasons, joinReasons(reasons))
		}
	}
}

// TestOverdueScrub warns, but leaves the cluster healthy.
func TestOverdueScrub(t *testing.T) {
	f := newDiagnosis(1)
	f.Masters = []status.Master{{ID: "m1", Alive: true, Votes: true}}
	f.Chunkservers = []status.Chunkserver{{ID: "a", State: "alive",
		Overdue: &status.OverdueScrub{Dir: "/srv/x", Age: 20 * 86400}}}
	const want = "the scrub of disk /srv/x of a is overdue: some replicas were not checked for 20d; wait"
	if health, reasons := f.judgeHealth(); health != status.Healthy || !strings.Contains(joinReasons(reasons), want) {
		t.Errorf("%s:\n%s", health, joinReasons(reasons))
	}
}

// newDiagnosis returns the diagnosis of an empty cluster that wants so many replicas.
func newDiagnosis(wanted int) *diagnosis {
	d := &diagnosis{Cluster: status.New(), backlog: &replicas.Backlog{}}
	d.commandToLower = func(n int) string { return fmt.Sprint("lcfs set replicas=", n) }
	d.Chunks = status.Chunks{Wanted: wanted, ByReplicas: make([]uint64, lcfs.MaxReplicas+1)}
	return d
}

func joinReasons(reasons []status.Reason) (text string) {
	for _, r := range reasons {
		text += r.What + "; " + r.Remedy + "\n"
	}
	return text
}

// TestCrowded: that copies wait for room is said in place of that they are being made.
func TestCrowded(t *testing.T) {
	t.Parallel()
	f := newDiagnosis(3)
	f.Masters = []status.Master{{ID: "m1", Alive: true, Votes: true}}
	f.backlog.Waits[replicas.Room] = 4
	for _, id := range []lcfs.ServerID{"a", "b", "c"} {
		f.Chunkservers = append(f.Chunkservers, status.Chunkserver{ID: id, State: "alive"})
	}
	f.Chunks.ByReplicas[2] = 4
	health, reasons := f.judgeHealth()
	if health != status.Degraded || len(reasons) != 2 || reasons[0].What != "repairs wait, as no disk has room for them" {
		t.Errorf("%s, %v", health, reasons)
	}
	f.Chunks.ByReplicas[2], f.Chunks.ByReplicas[3], f.backlog.Waits[replicas.Room], f.Snapshots.Yielded = 0, 4, 0, 2
	if health, reasons := f.judgeHealth(); health != status.Healthy || len(reasons) != 2 ||
		reasons[0].What != "disks are nearly full: 2 snapshots had to go before the time" {
		t.Errorf("once they are there: %s, %v", health, reasons)
	}
}

// TestHealthOfRoom holds what is said of copies that wait, of disks that run full, and of a mount's
// own cluster.
func TestHealthOfRoom(t *testing.T) {
	t.Parallel()
	for _, k := range []struct {
		name   string
		change func(*diagnosis)
		want   string
		what   string // the first reason, "" for none
	}{
		{"all is well", func(*diagnosis) {}, status.Healthy, ""},
		{"two servers for three copies", func(f *diagnosis) {
			f.Chunkservers, f.Chunks.ByReplicas[2] = f.Chunkservers[:2], 5
		}, status.AtRisk,
			"3 replicas of each chunk are wanted, with 2 chunkservers to have them"},
		{"half has gone at once", func(f *diagnosis) { f.Chunks.ByReplicas[2], f.backlog.Waits[replicas.Half] = 5, 5 }, status.Degraded,
			"half of the chunkservers have gone at once: as new replicas of all they had would fill the others, only chunks " +
				"with a single replica left are repaired"},
		{"after a restore", func(f *diagnosis) { f.Chunks.ByReplicas[0], f.backlog.Waits[replicas.Compare] = 5, 5 }, status.Degraded,
			"chunkservers are still telling what they have of 5 chunks"},
		{"after a restore, and more is gone", func(f *diagnosis) { f.Chunks.ByReplicas[0], f.backlog.Waits[replicas.Compare] = 6, 5 },
			status.Unavailable, "1 chunk without a replica that can be read"},
		{"a mount's own cluster", func(f *diagnosis) {
			f.IsLocal, f.Chunkservers, f.Masters = true, f.Chunkservers[:1], f.Masters[:1]
			f.Chunks.ByReplicas[1], f.Contents = 5, &status.Contents{}
		}, status.Healthy, "the files are only on this machine"},
		{"two masters are accepted", func(f *diagnosis) { f.Masters, f.acceptsTwo = f.Masters[:2], true }, status.Healthy,
			"there are two masters, and the cluster stops if either fails"},
		{"a server is full", func(f *diagnosis) { f.Chunkservers[1].Full = true }, status.Degraded,
			"c2 is full, so programs find no space for new data that wants 3 replicas"},
		{"the others are enough", func(f *diagnosis) { f.Chunkservers[1].Full, f.Chunks.Wanted = true, 2 }, status.Healthy,
			"c2 is full; new data goes to the other chunkservers"},
		{"they are not for a project", func(f *diagnosis) {
			f.Chunkservers[1].Full, f.Chunks.Wanted, f.Projects = true, 2, []status.Project{{Replicas: 3}}
		}, status.Degraded, "c2 is full, so programs find no space for new data that wants 3 replicas"},
		{"all are full", func(f *diagnosis) {
			f.Chunkservers[0].Full, f.Chunkservers[1].Full, f.Chunkservers[2].Full = true, true, true
		}, status.Degraded, "c1, c2, c3 are full, so programs find no space for new data"},
		{"chunks do not move", func(f *diagnosis) { f.Balance = status.Balance{Setting: "off", Bytes: 1} }, status.Healthy,
			"some chunkservers are fuller than others, and chunks do not move"},
		{"disks fill up", func(f *diagnosis) { f.fullOn = time.Date(2027, 1, 9, 12, 0, 0, 0, time.UTC) }, status.Healthy,
			"at the rate of the last hours all disks will be full on 2027-01-09"},
		{"a master's disk fills up", func(f *diagnosis) { f.Masters[1].Disk = status.Disk{Free: 4 << 30, Size: 100 << 30} },
			status.Healthy, "the disk of m2 is nearly full: 4096 MiB are free"},
		{"a master's disk is full", func(f *diagnosis) { f.Masters[1].Disk = status.Disk{Free: 4 << 20, Size: 100 << 30} },
			status.Degraded, "the disk of m2 is nearly full: 4 MiB are free"},
	} {
		f := newDiagnosis(3)
		f.Balance = status.Balance{Setting: "gentle", Bytes: 1}
		for _, id := range []lcfs.ServerID{"1", "2", "3"} {
			f.Masters = append(f.Masters, status.Master{ID: "m" + id, Alive: true, Votes: true,
				Disk: status.Disk{Free: 50 << 30, Size: 100 << 30}})
			f.Chunkservers = append(f.Chunkservers, status.Chunkserver{ID: "c" + id, State: "alive"})
		}
		k.change(f)
		health, reasons := f.judgeHealth()
		first := append(reasons, status.Reason{})[0]
		if health != k.want || first.What != k.what || (first.What == "") != (first.Remedy == "") {
			t.Errorf("%s: %s, want %s because %s:\n%s", k.name, health, k.want, k.what, joinReasons(reasons))
		}
	}
}

// TestWaits holds what is said of chunks that are not being copied, and when it is said how long
// the others take.
func TestWaits(t *testing.T) {
	t.Parallel()
	now := time.Unix(100, 0)
	for why, want := range map[replicas.WaitReason]string{
		replicas.Nothing: "", replicas.Return: "c4 may come back: 7s", replicas.Risky: "chunks with only one replica come first",
		replicas.Half: "half of the chunkservers may come back", replicas.Room: "no disk has room",
		replicas.Retry: "the last repair failed, and is repeated later", replicas.Source: "no chunkserver that is there has them",
		replicas.Compare: "chunkservers are still telling what they have",
	} {
		m := &replicas.Backlog{Chunks: 3, Bytes: 1000, Server: "c4", Until: now.Add(7 * time.Second)}
		m.Waits[why] = 2
		s := describeBacklog(m, 100, now, false)
		got := ""
		for _, w := range s.Waits {
			got += w.Why
		}
		if goesOn := why <= replicas.Risky; got != want || goesOn != (s.Seconds == 11) {
			t.Errorf("%d: %q, want %q; %d s left", why, got, want, s.Seconds)
		}
	}
}

// TestDuplicateBesideMissingChunks wants no advice that could erase the last replicas.
func TestDuplicateBesideMissingChunks(t *testing.T) {
	for missing, want := range []string{"stop the duplicate", "empty no directory"} {
		d := newDiagnosis(2)
		d.Chunkservers = []status.Chunkserver{{ID: "c1", State: status.Alive, Duplicate: &status.Duplicate{}}}
		d.Chunks.ByReplicas[0] = uint64(missing)
		if got := d.checkDuplicates(); len(got) != 1 || !strings.HasPrefix(got[0].Remedy, want) {
			t.Errorf("beside %d missing chunks, the status says %+v", missing, got)
		}
	}
}
