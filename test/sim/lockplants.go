package sim

// lockPlants are breaches of the rule for lost locks, for TestSimLocks.
var lockPlants = []plant{
	{"locks: the leader gives back a lock that another owner has had", "pkg/locks/ended.go",
		"if !isKept || conflicts {",
		"if !isKept && !PLANTED || conflicts {"},
	{"locks: the leader forgets the locks of an ended session", "pkg/locks/ended.go",
		"t.ended.addSession(sid, held)",
		"if !PLANTED { t.ended.addSession(sid, held) }"},
	{"locks: a lost lock stops nothing", "fs/files_locks.go",
		"case !c.ops.HasLostLocks():",
		"case PLANTED || !c.ops.HasLostLocks():"},
	{"locks: an offline mount trusts its locks", "fs/internal/ops/lock_lost.go",
		"h.master.Trust() <= 0 {",
		"h.master.Trust() <= 0 && !PLANTED {"},
	{"locks: the fence is ignored", "fs/internal/losses/fence.go",
		"return f != nil &&",
		"return !PLANTED && f != nil &&"},
	{"locks: written bytes pass the fence", "fs/internal/filedata/write.go",
		"if fence.IsClosed() {",
		"if !PLANTED && fence.IsClosed() {"},
}
