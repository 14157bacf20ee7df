package status

import (
	"time"

	"lcfs/pkg/units"
)

// MaxOffsiteAddress limits the bytes of an address. The name of an object in S3 has at most 1024.
const MaxOffsiteAddress = 800

// Offsite is what the masters know of one destination of offsite copies. They store this JSON.
type Offsite struct {
	Address      string    `json:"address"`
	EverySeconds int64     `json:"every_s"`        // 0: no schedule
	Since        time.Time `json:"since,omitzero"` // the start of the schedule's first period
	Overdue      bool      `json:"overdue"`        // no complete copy for two periods

	LastCopy time.Time `json:"last_copy,omitzero"` // the moment of the newest complete copy
	Bytes    uint64    `json:"bytes"`              // of that copy
	Copies   uint32    `json:"copies"`
	// IsOnMastersDisk says that the last copy went to a filesystem with the data of a master.
	IsOnMastersDisk bool `json:"on_masters_disk,omitempty"`

	LastRun       time.Time `json:"last_run,omitzero"` // its end
	Error         string    `json:"error,omitempty"`   // of that run
	MissingChunks uint64    `json:"missing_chunks"`    // of the newest copy

	LostFiles     uint64 `json:"lost_files"`                // that the last run, or a check since, found missing or wrong
	DamagedCopies uint32 `json:"damaged_copies"`            // that remain damaged or lost
	HasRot        bool   `json:"has_rot,omitempty"`         // the next run has to read everything
	LacksReadBack bool   `json:"lacks_read_back,omitempty"` // 0.4 has saved the bucket
}

// DescribeFailedRun returns the finding for Error.
func (o *Offsite) DescribeFailedRun() string {
	return "the last offsite run to " + o.Address + " has failed"
}

// OffsiteRunTopic, followed by an address, is the Topic of a failed run.
const OffsiteRunTopic = "the offsite run to "

// HasLosses reports whether the destination has lost something that needs attention.
func (o *Offsite) HasLosses() bool { return o.LostFiles > 0 || o.DamagedCopies > 0 }

// DescribeLosses returns the words that follow "the destination has".
func (o *Offsite) DescribeLosses() string {
	if o.DamagedCopies > 0 {
		return units.Count(int(o.DamagedCopies), "damaged or lost offsite copy")
	}
	return "lost or changed " + units.Count(o.LostFiles, "file") + " of its offsite copies"
}

// Every returns the period of the schedule, or 0.
func (o *Offsite) Every() time.Duration { return time.Duration(o.EverySeconds) * time.Second }

// IsOverdue reports whether a schedule has made no complete copy for two periods.
func (o *Offsite) IsOverdue(now time.Time) bool {
	return o.Every() > 0 && min(now.Sub(o.LastCopy).Abs(), now.Sub(o.Since).Abs()) > 2*o.Every()
}

// IsDue reports whether the schedule wants a run. It wants one complete copy in each period. The
// periods are fixed, so the time of day does not drift with the length of the runs.
func (o *Offsite) IsDue(now time.Time) bool {
	every := o.Every()
	if every <= 0 {
		return false
	}
	pause := min(every/4, time.Hour)
	if o.MissingChunks > 0 {
		pause = every / 4 // lost chunks seldom come back within an hour
	}
	if o.Error != "" && now.Sub(o.LastRun).Abs() < pause {
		return false
	}
	// A clock that has jumped may have left Since or LastCopy in the future.
	begin := now.Add(-(now.Sub(o.Since)%every + every) % every)
	return o.LastCopy.Before(begin) || o.LastCopy.After(now.Add(every))
}
