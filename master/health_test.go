package master

import (
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/master/internal/replicas"
	"lcfs/pkg/lcfs"
)

// healthCase is a cluster and what it is called.
type healthCase struct {
	name    string
	masters []masterStatus
	servers []chunkserverStatus
	live    map[int]uint64 // chunks by live replicas
	want    string
	// parts of the reasons, in their order; a part of a remedy comes behind its reason
	reasons string
}

func healthCases() []healthCase {
	server := func(id, state string, sick ...sickDisk) chunkserverStatus {
		return chunkserverStatus{ID: lcfs.ServerID(id), State: state, Sick: sick, Failed: uint32(len(sick))}
	}
	master := func(id string, alive, votes bool) masterStatus {
		return masterStatus{ID: lcfs.ServerID(id), Addr: "there:9400", Alive: alive, Votes: votes}
	}
	masters := func(alive ...bool) (out []masterStatus) {
		for i, a := range alive {
			out = append(out, master("m"+string(rune('1'+i)), a, true))
		}
		return out
	}
	a, b, c := server("a", "alive"), server("b", "alive"), server("c", "alive")
	failed := sickDisk{Dir: "/srv/x", Failed: true, Why: "structure needs cleaning"}
	hangs := sickDisk{Dir: "/srv/x", Why: "the disk does not answer"}
	three := masters(true, true, true)
	return []healthCase{
		{"all well", three, []chunkserverStatus{a, b}, map[int]uint64{2: 5}, healthy, ""},
		{"an only master", masters(true), []chunkserverStatus{a, b}, map[int]uint64{2: 5}, healthy,
			"m1 is the only master|lcfs backup"},
		{"two masters", masters(true, true), []chunkserverStatus{a, b}, map[int]uint64{2: 5}, healthy,
			"there are two masters|add a third"},
		{"a server is dead, its chunks are made good", three, []chunkserverStatus{a, b, server("c", "dead")},
			map[int]uint64{2: 5}, degraded,
			"c is dead|'lcfs drain c'"},
		{"a dead server was drained", three, []chunkserverStatus{a, b, server("c", "left")}, map[int]uint64{2: 5},
			healthy, ""},
		{"a server has never come", three, []chunkserverStatus{a, b, {ID: "c", State: "dead", unused: true}}, nil,
			degraded, "c has joined, but never served|'lcfs drain c'"},
		{"a server is silent", three, []chunkserverStatus{a, b, server("c", "suspect")}, nil, degraded,
			"c does not answer"},
		{"a disk has failed, its chunks are made good", three, []chunkserverStatus{a, b, server("c", "alive", failed)},
			map[int]uint64{2: 5}, degraded,
			"disk /srv/x of c has failed: structure needs cleaning|stop c, replace or repair the disk"},
		{"a disk hangs", three, []chunkserverStatus{a, server("b", "alive", hangs)}, map[int]uint64{2: 5}, degraded,
			"disk /srv/x of b gets nothing new|log of b"},
		{"a disk of an older server", three, []chunkserverStatus{a, {ID: "b", State: "alive", Failed: 1}}, nil,
			degraded, "1 disk of b failed"},
		{"the disks of a dead server are not looked at", three, []chunkserverStatus{a, b, server("c", "dead", failed)},
			nil, degraded, "c is dead"},
		{"fewer copies", three, []chunkserverStatus{a, b, c}, map[int]uint64{1: 1, 2: 5}, atRisk,
			"1 chunk with only one copy|wait"},
		{"fewer servers than copies", three, []chunkserverStatus{a}, nil, atRisk,
			"2 copies of each chunk are wanted|'lcfs set replicas=1'"},
		{"a chunk without a replica", three, []chunkserverStatus{a, b, server("c", "dead")}, map[int]uint64{0: 2},
			unavailable,
			"2 chunks without a copy|bring back|c is dead"},
		{"no server", three, []chunkserverStatus{server("a", "dead")}, nil, unavailable,
			"no chunkserver serves|a is dead"},
		{"one of three masters", masters(true, true, false), []chunkserverStatus{a, b}, nil, atRisk,
			"m3 is dead|'lcfs drain m3'"},
		{"one of five masters", masters(true, true, true, true, false), []chunkserverStatus{a, b}, nil, degraded,
			"m5 is dead|'lcfs drain m5'"},
		{"a master that follows", append(masters(true), master("m2", true, false)), []chunkserverStatus{a, b}, nil,
			degraded, "m2 does not vote yet|wait"},
		{"a master that has never come", append(masters(true), master("m2", false, false)), []chunkserverStatus{a, b},
			nil, degraded,
			"m2 does not vote, and does not run|'lcfs drain m2'"},
		{"the leader cannot be reached", []masterStatus{{ID: "m1", Addr: "there:9400", Leader: true, Votes: true},
			three[1], three[2]}, []chunkserverStatus{a, b}, nil, atRisk,
			"m1 leads, but the other masters cannot connect|there:9400"},
	}
}

// TestHealth holds what a cluster is called, and that each reason names what it is about, and what
// to do.
func TestHealth(t *testing.T) {
	t.Parallel()
	for _, k := range healthCases() {
		f := facts{masters: k.masters, servers: k.servers, wanted: 2, missing: &replicas.Backlog{},
			balance: &balanceStatus{}}
		for live, chunks := range k.live {
			f.chunks[live] = chunks
		}
		health, reasons := f.judge()
		rest, ok := said(reasons), health == k.want && (len(reasons) == 0) == (k.reasons == "")
		for part := range strings.SplitSeq(k.reasons, "|") {
			_, after, found := strings.Cut(rest, part)
			rest, ok = after, ok && found
		}
		if !ok || slices.ContainsFunc(reasons, func(r reason) bool { return r.What == "" || r.Remedy == "" }) {
			t.Errorf("%s: %s, want %s because of %q:\n%s", k.name, health, k.want, k.reasons, said(reasons))
		}
	}
}

func said(reasons []reason) (text string) {
	for _, r := range reasons {
		text += r.What + "; " + r.Remedy + "\n"
	}
	return text
}

// TestCrowded: that copies wait for room is said in place of that they are being made.
func TestCrowded(t *testing.T) {
	t.Parallel()
	f := facts{masters: []masterStatus{{ID: "m1", Alive: true, Votes: true}}, wanted: 3,
		missing: &replicas.Backlog{}, balance: &balanceStatus{}}
	f.missing.Waits[replicas.Room] = 4
	for _, id := range []lcfs.ServerID{"a", "b", "c"} {
		f.servers = append(f.servers, chunkserverStatus{ID: id, State: "alive"})
	}
	f.chunks[2] = 4
	health, reasons := f.judge()
	if health != degraded || len(reasons) != 2 || reasons[0].What != "copies wait, as no disk has room for them" {
		t.Errorf("%s, %v", health, reasons)
	}
	f.chunks[2], f.chunks[3], f.missing.Waits[replicas.Room], f.yielded = 0, 4, 0, 2
	if health, reasons := f.judge(); health != healthy || len(reasons) != 2 ||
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
		change func(*facts)
		want   string
		what   string // the first reason, "" for none
	}{
		{"all is well", func(*facts) {}, healthy, ""},
		{"two servers for three copies", func(f *facts) { f.servers, f.chunks = f.servers[:2], [9]uint64{2: 5} }, atRisk,
			"3 copies of each chunk are wanted, with 2 chunkservers to have them"},
		{"half has gone at once", func(f *facts) { f.chunks[2], f.missing.Waits[replicas.Half] = 5, 5 }, degraded,
			"half of the chunkservers have gone at once: as copies of all they had would fill the others, only chunks " +
				"with a single copy left are copied"},
		{"after a restore", func(f *facts) { f.chunks[0], f.missing.Waits[replicas.Compare] = 5, 5 }, degraded,
			"chunkservers are still telling what they have of 5 chunks"},
		{"after a restore, and more is gone", func(f *facts) { f.chunks[0], f.missing.Waits[replicas.Compare] = 6, 5 },
			unavailable, "1 chunk without a copy that can be read"},
		{"a mount's own cluster", func(f *facts) {
			f.private, f.servers, f.masters, f.chunks = true, f.servers[:1], f.masters[:1], [9]uint64{1: 5}
		}, healthy, "the only copy of all files is on this machine"},
		{"chunks do not move", func(f *facts) { f.balance = &balanceStatus{Setting: "off", Bytes: 1} }, healthy,
			"some chunkservers are fuller than others, and chunks do not move"},
		{"disks fill up", func(f *facts) { f.fullOn = time.Date(2027, 1, 9, 12, 0, 0, 0, time.UTC) }, healthy,
			"at the rate of the last hours all disks will be full on 2027-01-09"},
		{"a master's disk fills up", func(f *facts) { f.masters[1].diskSpace = diskSpace{Free: 4 << 30, Size: 100 << 30} },
			healthy, "the disk of m2 is nearly full: 4096 MiB are free"},
		{"a master's disk is full", func(f *facts) { f.masters[1].diskSpace = diskSpace{Free: 4 << 20, Size: 100 << 30} },
			degraded, "the disk of m2 is nearly full: 4 MiB are free"},
	} {
		f := facts{wanted: 3, missing: &replicas.Backlog{}, balance: &balanceStatus{Setting: "gentle", Bytes: 1}}
		for _, id := range []lcfs.ServerID{"1", "2", "3"} {
			f.masters = append(f.masters, masterStatus{ID: "m" + id, Alive: true, Votes: true,
				diskSpace: diskSpace{Free: 50 << 30, Size: 100 << 30}})
			f.servers = append(f.servers, chunkserverStatus{ID: "c" + id, State: "alive"})
		}
		k.change(&f)
		health, reasons := f.judge()
		first := append(reasons, reason{})[0]
		if health != k.want || first.What != k.what || (first.What == "") != (first.Remedy == "") {
			t.Errorf("%s: %s, want %s because %s:\n%s", k.name, health, k.want, k.what, said(reasons))
		}
	}
}

// TestWaits holds what is said of chunks that are not being copied, and when it is said how long
// the others take.
func TestWaits(t *testing.T) {
	t.Parallel()
	now := time.Unix(100, 0)
	for why, want := range map[replicas.WaitReason]string{
		replicas.Nothing: "", replicas.Return: "c4 may come back: 7 s", replicas.Risky: "chunks with only one copy come first",
		replicas.Half: "half of the chunkservers may come back", replicas.Room: "no disk has room",
		replicas.Retry: "the last copy failed, and is repeated later", replicas.Source: "no chunkserver that is there has them",
		replicas.Compare: "chunkservers are still telling what they have",
	} {
		m := &replicas.Backlog{Chunks: 3, Bytes: 1000, Server: "c4", Until: now.Add(7 * time.Second)}
		m.Waits[why] = 2
		var s copyStatus
		s.left(m, 100, now)
		got := ""
		for _, w := range s.Waits {
			got += w.Why
		}
		if goesOn := why <= replicas.Risky; got != want || goesOn != (s.Seconds == 11) {
			t.Errorf("%d: %q, want %q; %d s left", why, got, want, s.Seconds)
		}
	}
}
