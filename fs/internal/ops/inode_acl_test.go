package ops

import (
	"bytes"
	"testing"
)

// FuzzACL holds that what is taken for a list can be kept and followed by a mode,
// whatever the kernel sends.
func FuzzACL(f *testing.F) {
	f.Add(acl{{aclUserObj, 6, 0}, {aclUser, 4, 1000}, {aclGroupObj, 4, 0}, {aclMask, 4, 0}, {aclOther, 0, 0}}.encode())
	f.Add(acl{{aclUserObj, 6, 0}, {aclGroupObj, 4, 0}, {aclOther, 0, 0}}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		a, err := parseACL(b)
		if err != nil || a == nil {
			return
		}
		if !bytes.Equal(a.encode(), b) {
			t.Errorf("%x becomes %x", b, a.encode())
		}
		if got := a.afterChmod(0o751).applyToMode(0o100000); got != 0o100751 {
			t.Errorf("%x follows to mode %o", b, got)
		}
	})
}
