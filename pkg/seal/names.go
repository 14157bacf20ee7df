package seal

import (
	"crypto/rand"
	"strings"

	"lcfs/pkg/lcfs"
)

const (
	// NamePadding is the multiple to which a name is padded, before the 16 bytes of the SIV are
	// added.
	NamePadding = 32
	// MaxSealedName is the length of the longest sealed name.
	MaxSealedName = 16 + (lcfs.MaxName+NamePadding-1)/NamePadding*NamePadding
)

// The kinds of values, so that none can stand in for another. Their numbers are in the formats.
const (
	ValueXattr   uint8 = 1
	ValueSymlink uint8 = 2
	ValueUnsent  uint8 = 3 // a piece of a mount's unsent changes, on its own disk
)

// SealName seals the name of a dentry in directory parent. The same name gives the same bytes in
// the same directory, and only there. Kind Invalid for names that no file may have, NameTooLong.
func (k *Keys) SealName(parent lcfs.FID, name string) ([]byte, error) {
	if name == "." || name == ".." || strings.IndexByte(name, '/') >= 0 {
		return nil, lcfs.E("seal name", lcfs.Invalid, nil)
	}
	return k.sealName(k.name, labelName, parent, name)
}

// OpenName opens a name of directory parent. Kind Corrupt, also for a name that
// SealName would have refused.
func (k *Keys) OpenName(parent lcfs.FID, sealed []byte) (string, error) {
	name, ok := k.openName(k.name, labelName, parent, sealed)
	if !ok || name == "." || name == ".." || strings.IndexByte(name, '/') >= 0 {
		return "", lcfs.E("open name", lcfs.Corrupt, nil)
	}
	return name, nil
}

// SealXattrName seals the name of an extended attribute of inode owner. Kinds as for SealName.
func (k *Keys) SealXattrName(owner lcfs.FID, name string) ([]byte, error) {
	return k.sealName(k.attr, labelXattrName, owner, name)
}

// OpenXattrName opens a name from SealXattrName. Kind Corrupt.
func (k *Keys) OpenXattrName(owner lcfs.FID, sealed []byte) (string, error) {
	name, ok := k.openName(k.attr, labelXattrName, owner, sealed)
	if !ok {
		return "", lcfs.E("open attribute name", lcfs.Corrupt, nil)
	}
	return name, nil
}

func paddedNameLength(n int) int { return (n + NamePadding - 1) / NamePadding * NamePadding }

func (k *Keys) sealName(v *siv, label string, fid lcfs.FID, name string) ([]byte, error) {
	if len(name) > lcfs.MaxName {
		return nil, lcfs.E("seal name", lcfs.NameTooLong, nil)
	}
	if name == "" || strings.IndexByte(name, 0) >= 0 {
		return nil, lcfs.E("seal name", lcfs.Invalid, nil)
	}
	s := k.getScratch()
	defer k.putScratch(s)
	out := make([]byte, 16+paddedNameLength(len(name)))
	copy(out[16:], name)
	s.buf = append(append(s.buf[:0], label...), fid[:]...)
	v.seal(s, s.buf, out)
	return out, nil
}

func (k *Keys) openName(v *siv, label string, fid lcfs.FID, sealed []byte) (string, bool) {
	if len(sealed) > MaxSealedName {
		return "", false
	}
	s := k.getScratch()
	defer k.putScratch(s)
	s.buf = append(append(append(s.buf[:0], label...), fid[:]...), sealed...)
	ad, b := s.buf[:len(s.buf)-len(sealed)], s.buf[len(s.buf)-len(sealed):]
	if !v.open(s, ad, b) {
		return "", false
	}
	b = b[16:]
	n := len(b)
	for n > 0 && b[n-1] == 0 {
		n--
	}
	name := string(b[:n])
	return name, n > 0 && n <= lcfs.MaxName && len(b) == paddedNameLength(n) && strings.IndexByte(name, 0) < 0
}

// ValueOverhead is the number of bytes that sealing adds to a value.
const ValueOverhead = 16 + 16

// SealValue seals the value of an extended attribute of inode owner, or the target of a symlink;
// kind separates them. Sealing the same value twice gives different bytes.
func (k *Keys) SealValue(owner lcfs.FID, kind uint8, value []byte) []byte {
	s := k.getScratch()
	defer k.putScratch(s)
	out := make([]byte, ValueOverhead+len(value))
	rand.Read(out[:16])
	copy(out[ValueOverhead:], value)
	k.attr.seal(s, s.valueAD(owner, kind, out[:16]), out[16:])
	return out
}

// OpenValue opens a value from SealValue. The caller owns the result. Kind Corrupt.
func (k *Keys) OpenValue(owner lcfs.FID, kind uint8, sealed []byte) ([]byte, error) {
	if len(sealed) >= ValueOverhead {
		s := k.getScratch()
		defer k.putScratch(s)
		out := append([]byte(nil), sealed[16:]...)
		if k.attr.open(s, s.valueAD(owner, kind, sealed[:16]), out) {
			return out[16:], nil
		}
	}
	return nil, lcfs.E("open value", lcfs.Corrupt, nil)
}

func (s *scratch) valueAD(owner lcfs.FID, kind uint8, random []byte) []byte {
	s.buf = append(append(append(append(s.buf[:0], labelValue...), owner[:]...), kind), random...)
	return s.buf
}
