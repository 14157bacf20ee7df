package ops_test

import (
	"testing"

	"lcfs/fs/internal/ops"
	"lcfs/internal/filecmp"
	"lcfs/pkg/lcfs"
)

// TestDigests overwrites a byte, which keeps the size. No digest may survive that, also not until
// the byte is committed.
func TestDigests(t *testing.T) {
	inBothModes(t, func(t *testing.T, _ *world, m *mount) {
		digest := func(f ops.File, name string) string {
			value, err := m.GetXattr(bg, f.Ino, name)
			must(t, err)
			return string(value)
		}
		const size = 2*window + 1000
		file, copied := m.createWithBytesAt(t, "file", 1000, 0, 2*window), m.createWithBytesAt(t, "copy", 0)
		m.copy(t, file, 0, copied, 0, size)
		if digest(file, filecmp.ExtentsDigest) != digest(copied, filecmp.ExtentsDigest) {
			t.Error("a copy has another digest")
		}
		for _, name := range []string{filecmp.RowsDigest, filecmp.ExtentsDigest} {
			before := digest(file, name)
			wantKind(t, "setting a digest", m.SetXattr(bg, file.Ino, name, []byte(before), 0), lcfs.Unsupported)
			must(t, m.Write(bg, file, size-1, []byte("x")))
			if value, _ := m.GetXattr(bg, file.Ino, name); string(value) == before {
				t.Errorf("%s survives a write", name)
			}
			must(t, m.SyncAll(bg))
			if digest(file, name) == before {
				t.Errorf("%s survives a commit", name)
			}
		}
	})
}
