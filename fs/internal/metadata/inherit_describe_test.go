package metadata

import (
	"bytes"
	"maps"
	"testing"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
)

// TestInheritedXattrWithoutKey describes a lost change of an attribute, before and after its key is
// retired. A row that no key opens is left out. It must not get the empty name, which would give
// the copy in lost+found the target of a symbolic link, and hide the attributes in the volume.
func TestInheritedXattrWithoutKey(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	id, err := keys.NewIdentity()
	must(err)
	keyring, err := keys.Format(id, keys.DefaultParams())
	must(err)
	ring, err := keyring.Unlock(id)
	must(err)
	rec := meta.Inode{Ino: 2, FID: lcfs.FID{7}, Mode: meta.TypeFile, V: 2, E: ring.Write(0)}
	key, err := ring.Keys(rec.D, rec.E)
	must(err)
	name, err := key.SealXattrName(rec.FID, "user.a")
	must(err)
	row := meta.Xattr{Ino: rec.Ino, Name: name, Value: key.SealValue(rec.FID, seal.ValueXattr, []byte("value"))}
	in := &inheritedInode{xattrs: map[string]meta.Xattr{string(name): row}}
	wantXattrs := func(when string, want map[string][]byte) {
		t.Helper()
		s := Seen{Rec: rec}
		in.describeRows(&cache{ring: ring}, &s)
		if !maps.EqualFunc(s.Xattrs, want, bytes.Equal) {
			t.Errorf("%s, the attributes are %q, want %q", when, s.Xattrs, want)
		}
	}
	wantXattrs("with the key", map[string][]byte{"user.a": []byte("value")})

	keyring, err = keyring.Rotate(id)
	must(err)
	keyring, err = keyring.RetireEpochs(id, rec.E+1)
	must(err)
	ring, err = keyring.Unlock(id)
	must(err)
	wantXattrs("without the key", nil)
}
