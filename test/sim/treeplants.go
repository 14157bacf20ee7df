package sim

const leasesAhead = "master/internal/sessions/prefetch.go"

// treePlants are bugs in the prefetch of trees and leases, for TestSimTrees.
var treePlants = []plant{
	{"tree: a lease vouches for rows from before its grant", "fs/internal/metadata/leases_former.go",
		"grants >= p.number",
		"(grants >= p.number || PLANTED && grants != 0)"},
	{"tree: a read lease is offered beside a writer", leasesAhead,
		"t.isFreeToRead(now, sid, ino) {",
		"(t.isFreeToRead(now, sid, ino) || PLANTED && t.Writer(ino) != lcfs.SessionID{}) {"},
	{"tree: a lease is upgraded beside readers", leasesAhead,
		"waiting = append(waiting, ino)\n",
		"if PLANTED { t.grantLease(ino, sid, true)\n" +
			"actions = append(actions, Action{Kind: Grant, SID: sid, Dirs: []lcfs.Ino{ino}, Write: true}); continue }\n" +
			"waiting = append(waiting, ino)\n"},
	{"tree: an unused lease ends without a recall", leasesAhead,
		"actions = t.recallLease(actions, now, ino, t.dirs[ino].findHolder(sid), true)",
		"if PLANTED { t.dropLease(ino, sid); continue }\n" +
			"actions = t.recallLease(actions, now, ino, t.dirs[ino].findHolder(sid), true)"},
	{"tree: a lease is upgraded beside open files", leasesAhead,
		"|| t.Opens.Elsewhere(ino, sid) {\n\t\t\tcontinue\n\t\t}",
		"|| t.Opens.Elsewhere(ino, sid) && !PLANTED { continue }\nfree.series = PLANTED"},
	{"tree: a prefetch recalls write leases", "master/internal/mounts/lease.go",
		"if g.IfFree {",
		"if g.IfFree && !PLANTED {"},
	{"tree: prefetched names need not match the digest", "fs/internal/metadata/fetch_tree_list.go",
		"sum == n.sums.Rows",
		"(sum == n.sums.Rows || PLANTED)"},
	{"tree: two late records confirm one another", "fs/internal/metadata/cache.go",
		"n == nil || n.checked == 0 {",
		"n == nil || n.checked == 0 && !PLANTED {"},
}
