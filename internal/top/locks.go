package top

// MaxLocks is the limit of FileLocks.Locks.
const MaxLocks = 128

// FileLocks has the locks on a file in all mounts, and the requests that wait for one.
type FileLocks struct {
	Locks []FileLock `json:"locks"`
	More  bool       `json:"more_locks,omitempty"` // the list is cut
	// Problem says why the list may lack locks.
	Problem string `json:"locks_problem,omitempty"`
}

// LockState says what a FileLock stands for.
type LockState string

// The states.
const (
	Held    LockState = "held"
	Waiting LockState = "waiting"
	Leased  LockState = "leased" // the mount decides by itself, so only Kind and the mount are known
)

// FileLock is one lock, or one request for a lock.
type FileLock struct {
	State     LockState `json:"state"`
	Kind      string    `json:"kind"`  // "flock" or "fcntl"
	Place     string    `json:"place"` // HOST:PATH of the mount
	ThisMount bool      `json:"this_mount"`
	Silent    bool      `json:"silent"` // the leader does not hear the mount
	PID       uint32    `json:"pid"`    // on that machine; 0: unknown
	Exclusive bool      `json:"exclusive"`
	Offset    int64     `json:"offset"`
	Length    int64     `json:"length"` // 0: to the end of the file
}
