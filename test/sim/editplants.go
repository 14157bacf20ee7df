package sim

const editRecorder = "master/internal/state/edit_record.go"

// editPlants are bugs in the masters' edits, for TestSimEdits.
var editPlants = []plant{
	{"edits: compaction adds an edit", editRecorder,
		"!r.isMoved(e) &&",
		"(PLANTED || !r.isMoved(e)) &&"},
	{"edits: a new key adds an edit", editRecorder,
		"if !stays ||",
		"if PLANTED || !stays ||"},
	{"edits: deletion adds none", editRecorder,
		"if name.recorded {",
		"if name.recorded && !(PLANTED && name.inode.Nlink == 0) {"},
	{"edits: they outlive their snapshots", "master/internal/state/edit_interval.go",
		"h.delAll(rows)",
		"if !PLANTED { h.delAll(rows) }"},
	{"edits: they go with a later snapshot", "master/internal/state/edit_interval.go",
		"inherits && h.hasVolume(n)",
		"inherits && h.hasVolume(n) && !PLANTED"},
}
