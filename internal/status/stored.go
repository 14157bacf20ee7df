package status

// Stored says what the bytes of all chunks are for. Files, Snapshots, Garbage, Backups and Erasing
// add up to Total. All of these count one replica of each chunk.
type Stored struct {
	Total     int64 `json:"total"`
	Files     int64 `json:"files"`     // clones count each, up to their chunk's length
	Snapshots int64 `json:"snapshots"` // that no file has
	Garbage   int64 `json:"garbage"`   // in chunks that files or snapshots use
	Backups   int64 `json:"backups"`   // chunks that only backups of the masters or an offsite run hold
	Erasing   int64 `json:"erasing"`   // unused chunks that the chunkservers have yet to erase
	OnDisks   int64 `json:"on_disks"`  // Total with all replicas and shards
	// Quarantine counts the replicas that are out of use, on all chunkservers. OnDisks lacks them.
	Quarantine int64 `json:"quarantine"`
}

// Unused returns the bytes that neither files nor snapshots need.
func (s Stored) Unused() int64 { return s.Garbage + s.Backups + s.Erasing }

// The steps of a Reclaim.
const (
	ReclaimSearching = "searching"
	ReclaimMoving    = "moving"
	ReclaimBackingUp = "backing up"
	ReclaimErasing   = "erasing"
)

// Reclaim is the progress and the result of 'lcfs compact'. Its bytes count one replica.
type Reclaim struct {
	Step   string `json:"step,omitempty"` // "": the run has ended, and the last three fields are set
	Moved  int64  `json:"moved"`          // live bytes
	ToMove int64  `json:"to_move"`        // with Moved

	Freed  int64       `json:"freed"`
	Rest   ReclaimRest `json:"rest"`
	Stored Stored      `json:"stored"`
}

// The reasons why live bytes have not moved.
const (
	UnmovedNoMount = "no mount"
	UnmovedByMount = "mount failed"
	UnmovedNoRoom  = "no room"
	UnmovedOutage  = "outage"
)

// ReclaimRest says what holds the unused bytes that remain.
type ReclaimRest struct {
	Snapshots  int64  `json:"snapshots"` // garbage in chunks that snapshots keep
	Backups    int64  `json:"backups"`   // as in Stored
	Scattered  int64  `json:"scattered"` // garbage in chunks that have too little for a move
	Shared     int64  `json:"shared"`    // garbage in chunks with bytes that clones share
	New        int64  `json:"new"`       // unused bytes that have come up during the run
	Unmoved    int64  `json:"unmoved"`   // garbage in chunks whose live bytes should have moved
	WhyUnmoved string `json:"why_unmoved,omitempty"`
	Unerased   int64  `json:"unerased"` // chunks that should be gone
}
