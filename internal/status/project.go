package status

import (
	"cmp"
	"fmt"
	"slices"

	"lcfs/pkg/lcfs"
)

// Reports warn of a project that uses so many percent of a quota.
const (
	Filling    = 80
	NearlyFull = 95
	Full       = 100
)

// Project is a directory tree with rules of its own. The masters do not know its path.
type Project struct {
	ID    lcfs.ProjectID `json:"id"`
	Label string         `json:"label,omitempty"`
	Outer lcfs.ProjectID `json:"outer,omitzero"` // 0: the volume
	Inode lcfs.Ino       `json:"inode"`          // of the top directory
	Bytes Quota          `json:"bytes"`
	Files Quota          `json:"files"`
	// Metadata is in bytes. Its limit follows from the other two. It is zero while a master of an
	// earlier release runs.
	Metadata Quota `json:"metadata,omitzero"`
	// Replicas and Snapshots are the rules that hold, wherever they are set.
	Replicas  int  `json:"replicas"`
	Snapshots bool `json:"snapshots"`
	// Volume is the name of its volume, or "" for the first one.
	Volume string `json:"volume,omitempty"`
}

// Quota is a project's use of bytes, files or metadata, with its limit. Both include the inner
// projects.
type Quota struct {
	Used  int64 `json:"used"`
	Limit int64 `json:"limit,omitempty"` // 0: none
}

// Percent returns the use in percent of the limit, or 0 without a limit. It reaches Full only if no
// room is left, and exceeds Full if the limit was set below the use.
func (q Quota) Percent() float64 {
	if q.Limit <= 0 {
		return 0
	}
	percent := 100 * float64(q.Used) / float64(q.Limit)
	if q.Used < q.Limit { // a float rounds large numbers
		return min(percent, 99.99)
	}
	return max(percent, Full)
}

// Percent returns the Percent of the fullest quota.
func (p *Project) Percent() float64 {
	return max(p.Bytes.Percent(), p.Files.Percent(), p.Metadata.Percent())
}

// Name returns the id, and the label in quotes. It is safe to print on a terminal.
func (p *Project) Name() string {
	if p.Label == "" {
		return p.ID.String()
	}
	return fmt.Sprintf("%s %q", p.ID, p.Label)
}

// SortFullest sorts projects by their Percent, then by their bytes, the highest first.
func SortFullest(all []Project) {
	slices.SortFunc(all, func(a, b Project) int {
		return cmp.Or(cmp.Compare(b.Percent(), a.Percent()), cmp.Compare(b.Bytes.Used, a.Bytes.Used),
			cmp.Compare(a.ID, b.ID))
	})
}
