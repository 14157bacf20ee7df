package status

import (
	"time"

	"lcfs/pkg/lcfs"
)

// Backups describes the newest backups of the masters.
type Backups struct {
	Automatic *Backup `json:"automatic,omitempty"` // the newest of any master
	Manual    *Backup `json:"manual,omitempty"`    // of `lcfs backup`
	// The held chunks stay only because backups name them: mounts have moved their bytes since.
	HeldChunks int64  `json:"held_chunks"`
	HeldBytes  int64  `json:"held_bytes"`
	LostChunks uint64 `json:"lost_chunks,omitempty"` // held chunks that cannot be read
}

// Backup is one backup of the masters.
type Backup struct {
	Time   time.Time     `json:"time"`
	Master lcfs.ServerID `json:"master"` // has written the backup
	// Held says that the cluster still keeps the chunks of the backup's unchanged files.
	Held bool `json:"held"`
}
