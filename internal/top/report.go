package top

import (
	"strings"
	"time"

	"lcfs/internal/status"
)

// Limits of a Report.
const (
	MaxPrograms = 20
	MaxDirs     = 10 // in each of the two lists
	MaxRivals   = 4
	MaxPath     = 1024 // bytes
	MaxPlace    = 256  // bytes of HOST:PATH
)

// Cause is the reason for which a call waits.
type Cause string

// The causes.
const (
	Masters      Cause = "masters"
	Chunkservers Cause = "chunkservers"
	Lease        Cause = "lease" // of another mount
	Lock         Cause = "lock"
	Space        Cause = "space" // on the disks, or within a quota
)

// Ticket names a sample that has not ended yet.
type Ticket struct {
	Number uint64
	Wait   time.Duration // until the sample ends
}

// Report is one sample of a mount, as one user may see it.
type Report struct {
	Mount   string    `json:"mount"` // the command fills it in
	At      time.Time `json:"at"`    // the end of the sample
	Seconds float64   `json:"seconds"`
	// AllUsers is false if the report covers only the programs of the user who has asked.
	AllUsers bool   `json:"all_users"`
	IsLocal  bool   `json:"local,omitempty"` // the servers run in the mount's process
	Leader   Leader `json:"leader"`

	Total     Load           `json:"total"` // also of the programs without a row
	Programs  []Program      `json:"programs"`
	Dirs      []Dir          `json:"directories"`
	Contested []ContestedDir `json:"contested_directories"`
	Rivals    []status.Rival `json:"rivals"`           // of this mount
	Remedy    string         `json:"remedy,omitempty"` // the command fills it in
}

// FillLists replaces each nil list by an empty one, so that the JSON has no null.
func (r *Report) FillLists() {
	r.Programs = append([]Program{}, r.Programs...)
	r.Dirs = append([]Dir{}, r.Dirs...)
	r.Contested = append([]ContestedDir{}, r.Contested...)
	r.Rivals = append([]status.Rival{}, r.Rivals...)
	for i := range r.Contested {
		r.Contested[i].Others = append([]status.Rival{}, r.Contested[i].Others...)
	}
}

// Leader describes the leader's answer to the mount.
type Leader struct {
	Answers   bool    `json:"answers"`
	RoundTrip float64 `json:"round_trip_seconds"`
	// IsOld says that the leader reports no recalls. Waits for leases then count for the masters.
	IsOld bool `json:"is_old,omitempty"`
}

// Load is the work of some calls, and their waits.
type Load struct {
	Calls   float64 `json:"calls_per_second"`
	Read    float64 `json:"read_bytes_per_second"`
	Written float64 `json:"written_bytes_per_second"`
	// Wait is the sum of Waits. It exceeds 1 if several calls wait at once.
	Wait  float64           `json:"wait_seconds_per_second"`
	Cause Cause             `json:"cause,omitempty"` // of the longest wait
	Waits map[Cause]float64 `json:"waits,omitempty"`
}

// Program is one process, or several ended ones with the same name and user.
type Program struct {
	Name      string `json:"name"` // "": unknown
	PID       uint32 `json:"pid"`  // 0: unknown; of several processes, the highest
	Processes int    `json:"processes"`
	UID       int64  `json:"uid"`  // -1: unknown
	User      string `json:"user"` // the command fills it in
	Load
}

// Location names a directory.
type Location struct {
	Ino uint64 `json:"inode"`
	// Path begins at the mount point, which is "."; "": unknown, as for a removed directory.
	Path string `json:"path"`
}

// Dir is a directory with the calls about it, and about the files that were created there.
type Dir struct {
	Location
	Load
}

// ContestedDir is a directory whose lease mounts recall from one another.
type ContestedDir struct {
	Location
	Recalls   float64        `json:"recalls_per_second"`
	ThisMount bool           `json:"this_mount"`   // is one of them
	Others    []status.Rival `json:"other_mounts"` // the first ones
	Mounts    int            `json:"mount_count"`  // of all
}

// Shorten returns text with at most limit bytes. It keeps both ends.
func Shorten(text string, limit int) string {
	if len(text) <= limit {
		return text
	}
	const gap = "..."
	half := (limit - len(gap)) / 2
	return strings.ToValidUTF8(text[:half]+gap+text[len(text)-half:], "")
}
