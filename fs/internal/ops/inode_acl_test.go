package ops

import (
	"bytes"
	"testing"

	"lcfs/pkg/meta"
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

func TestAdmitsNonOwner(t *testing.T) {
	const user, ownGroup, namedGroup, strangers, read = 1000, 50, 60, 70, 4
	list := func(userPerm, ownPerm, namedPerm uint16) []byte {
		return acl{{aclUserObj, 6, 0}, {aclUser, userPerm, user}, {aclGroupObj, ownPerm, 0},
			{aclGroup, namedPerm, namedGroup}, {aclMask, 7, 0}, {aclOther, 0, 0}}.encode()
	}
	for name, test := range map[string]struct {
		mode   uint32
		list   []byte
		uid    uint32
		groups []uint32
		want   bool
	}{
		"member":              {0o640, nil, user, []uint32{strangers, ownGroup}, true},
		"stranger":            {0o640, nil, user, []uint32{strangers}, false},
		"public":              {0o604, nil, user, []uint32{strangers}, true},
		"all but the group":   {0o604, nil, user, []uint32{ownGroup}, false},
		"named user":          {0o640, list(4, 0, 0), user, []uint32{strangers}, true},
		"masked user":         {0o620, list(6, 0, 0), user, []uint32{strangers}, false},
		"excluded user":       {0o644, list(0, 4, 4), user, []uint32{ownGroup}, false},
		"one of two groups":   {0o640, list(0, 4, 0), 1, []uint32{ownGroup, namedGroup}, true},
		"named group":         {0o640, list(0, 0, 4), 1, []uint32{namedGroup}, true},
		"group below a mask":  {0o644, list(4, 0, 4), 1, []uint32{ownGroup}, false},
		"stranger and a list": {0o640, list(4, 4, 4), 1, []uint32{strangers}, false},
		"unknown and public":  {0o644, list(4, 4, 4), 1, nil, true},
		"unknown and private": {0o640, nil, 1, nil, false},
		"unknown and a ban":   {0o644, list(0, 4, 4), 1, nil, false},
		"damaged list":        {0o644, []byte{1}, user, []uint32{ownGroup}, false},
	} {
		rec := meta.Inode{Mode: test.mode, GID: ownGroup}
		if got := AdmitsNonOwner(&rec, test.list, test.uid, test.groups, read); got != test.want {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}
