package ops

import "time"

// AbsenceTrust returns how long the kernel may cache that a name does not exist, in any directory.
//
// Deprecated: use the Trust of the Attr that Lookup returns with Kind NotFound.
func (v *Volume) AbsenceTrust() time.Duration { return v.db.VolumeTrust() }
