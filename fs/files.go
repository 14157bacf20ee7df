package fs

import "lcfs/fs/internal/ops"

// These types give access to the files of a volume without the kernel. Files and File have the
// operations; the other types are their arguments and results.
type (
	Files  = ops.Volume
	File   = ops.File
	Attr   = ops.Attr
	Caller = ops.Caller
	Change = ops.Change
	Source = ops.Source
)

// Files returns the volume's file operations as Go methods, for a program that uses or serves the
// files without Mount.
func (v *Volume) Files() *Files { return v.ops }
