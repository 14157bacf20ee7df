package status

import "lcfs/pkg/lcfs"

// Project is a directory tree with rules of its own. The masters do not know its path.
type Project struct {
	ID    lcfs.ProjectID `json:"id"`
	Label string         `json:"label,omitempty"`
	Outer lcfs.ProjectID `json:"outer,omitzero"` // 0: the volume
	Inode lcfs.Ino       `json:"inode"`          // of the top directory
	Bytes Quota          `json:"bytes"`
	Files Quota          `json:"files"`
	// Replicas and Snapshots are the rules that hold, wherever they are set.
	Replicas  int  `json:"replicas"`
	Snapshots bool `json:"snapshots"`
}

// Quota is a project's use of bytes or of files, with its limit. Both include the inner projects.
type Quota struct {
	Used  int64 `json:"used"`
	Limit int64 `json:"limit,omitempty"` // 0: none
}
