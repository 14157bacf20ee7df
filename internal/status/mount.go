package status

import (
	"fmt"
	"strings"
	"time"

	"lcfs/pkg/tally"
)

// Mount is the condition of one mount and its session.
type Mount struct {
	ID         string `json:"id"`     // of the session
	Client     string `json:"client"` // the machine's name, for 'lcfs server remove'
	MountPoint string `json:"mount"`
	Host       string `json:"host"`
	State      string `json:"state"`            // "live", "late", "lost", Away or Suspended
	Resting    bool   `json:"resting"`          // the mount has no lease, no lock and no pending change
	Volume     string `json:"volume,omitempty"` // "": the first

	VolumeLease bool `json:"volume_lease"`    // no other mount works on the volume
	Leases      int  `json:"leases"`          // on directories
	Recalled    int  `json:"recalled_leases"` // leases that other mounts wait for
	// Unsettled counts the batches of changes that wait for the masters, as of the last keep-alive.
	Unsettled uint32  `json:"unsettled"`
	Oldest    float64 `json:"oldest_unsettled_s"` // age of the oldest such batch, in seconds
	// Forgeable stays in the JSON for scripts. Only a leader of 0.6 sets it.
	Forgeable bool `json:"forgeable"`
	// Takeover is the last replacement of the mount's process; nil: the leader knows of none.
	Takeover *Takeover `json:"takeover,omitempty"`
	Traffic  *Traffic  `json:"traffic,omitempty"`
	// Rivals has the mounts that compete with this one for leases, if that slows its programs.
	Rivals []Rival `json:"rivals,omitempty"`
	// Stopped has the first programs that have lost a lock, and get EIO.
	Stopped []Program `json:"stopped_programs,omitempty"`
	Build
	Certificate

	Began int64 `json:"-"` // start of the session, in Unix nanoseconds
	Tally Tally `json:"-"`
}

// Program is a process on the machine of a mount. The masters do not learn its name, which may be
// that of a file.
type Program struct {
	PID     uint32 `json:"pid"`     // 0: the mount cannot see the process
	Started uint64 `json:"started"` // in clock ticks since the machine started; 0: unknown
	Command string `json:"-"`       // only that machine can fill it in
}

// DescribePrograms names programs, as in "process 12 (sqlite3), process 34".
func DescribePrograms(all []Program) string {
	var names []string
	for _, p := range all {
		switch {
		case p.PID == 0:
			names = append(names, "a process that the mount cannot see")
		case p.Command == "":
			names = append(names, fmt.Sprintf("process %d", p.PID))
		default:
			names = append(names, fmt.Sprintf("process %d (%s)", p.PID, p.Command))
		}
	}
	return strings.Join(names, ", ")
}

// Suspended is the state of the mounts of a suspended volume.
const Suspended = "suspended"

// Away is the state of a resting mount that is not connected. No other mount waits for it.
const Away = "away"

// DescribeState returns the state for people, who see a live mount that rests as "resting".
func (m *Mount) DescribeState() string {
	if m.Resting && m.State == "live" {
		return "resting"
	}
	return m.State
}

// Place returns HOST:PATH.
func (m *Mount) Place() string { return m.Host + ":" + m.MountPoint }

// Takeover says when and why a new process took a mount over. The mount reports all fields, and
// the masters cannot check them.
type Takeover struct {
	At    time.Time `json:"at"`    // by the mount's clock
	Count uint32    `json:"count"` // of takeovers since the mount began
	Crash bool      `json:"crash"` // nobody asked for this takeover
	// RecentCrashes counts the crashes in the hour up to At. It is 0 from an hour after At on.
	RecentCrashes uint32 `json:"recent_crashes"`
	Why           string `json:"why"`
}

// Cause completes "the process was replaced", as in "after a crash (killed by SIGKILL)".
func (t *Takeover) Cause() string {
	cause := "on request"
	if t.Crash {
		cause = "after a crash"
	}
	if t.Why != "" {
		cause += " (" + t.Why + ")"
	}
	return cause
}

// Traffic is the work of programs in one mount, as the mount reports it. The totals count bytes
// since the leader's term began; the rates cover about ten seconds.
type Traffic struct {
	Read    uint64 `json:"read_bytes"`
	Written uint64 `json:"written_bytes"`
	Rates
	// LeaseWait is the time that all programs together wait because of other mounts.
	LeaseWait float64 `json:"lease_wait_seconds_per_second,omitempty"`
}

// Tally counts the work of programs in one mount since the leader's term began.
type Tally struct {
	Read, Written uint64                     // bytes
	Failed        uint64                     // operations that ended with an input/output error
	Count         [tally.Kinds]uint64        // operations
	Time          [tally.Kinds]time.Duration // total duration of the operations
	LeaseWait     time.Duration              // the part of Time that other mounts have caused
	// The leases that the mount has recalled from others, and that they have recalled from it.
	RecallsCaused, RecallsSuffered uint64
}

// Add adds o to t.
func (t *Tally) Add(o *Tally) {
	t.Read, t.Written, t.Failed = t.Read+o.Read, t.Written+o.Written, t.Failed+o.Failed
	t.LeaseWait += o.LeaseWait
	t.RecallsCaused += o.RecallsCaused
	t.RecallsSuffered += o.RecallsSuffered
	for k := range t.Count {
		t.Count[k] += o.Count[k]
		t.Time[k] += o.Time[k]
	}
}

// MountEvents holds the incidents of mounts that this leader has seen.
type MountEvents struct {
	Ended       map[string]string      // by session: why the masters ended it
	LostChanges map[string]LostChanges // by HOST:PATH: the last time that the mount lost changes
	// by HOST:PATH: the last time that the mount had no room for stores through a mapping
	LostPages map[string]int64
	LostFiles map[string]int64 // by HOST:PATH: the last time that the mount could keep changes nowhere
}

// LostChanges says that a mount has lost changes, and has saved them in lost+found.
type LostChanges struct {
	At      int64 // by the mount's clock
	Changes uint32
}
