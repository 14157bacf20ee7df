package meta

import (
	"encoding/binary"

	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
)

// version is the first byte of every record of this package.
const version = 1

var be = binary.BigEndian

// reader decodes a record.
type reader struct{ fields.Reader }

func (r *reader) checkVersion(what string) error {
	if v := r.U8(); r.Failed() {
		return lcfs.Errorf("decode "+what, lcfs.Corrupt, "empty record")
	} else if v != version {
		return lcfs.Errorf("decode "+what, lcfs.VersionMismatch, "record has version %d, this lcfs knows %d", v,
			version)
	}
	return nil
}

func (r *reader) checkEnd(what string) error {
	if !r.Done() {
		return lcfs.Errorf("decode "+what, lcfs.Corrupt, "length does not fit")
	}
	return nil
}
