package seal

import (
	"crypto/subtle"
	"encoding/binary"

	"lcfs/pkg/lcfs"
)

// Sums holds the digests in an inode's authenticator.
type Sums struct {
	// of a directory's dentries, or of a file's window 0 and its list of other windows
	Rows   Digest
	Xattrs Digest
}

const (
	// authMAC is the first byte of an authenticator that is a MAC under the volume's keys.
	// Signatures will be another type.
	authMAC = 1
	// AuthSize and WindowAuthSize are the lengths of authenticators of type 1. Leave room for 4
	// KiB: signatures are longer.
	AuthSize       = 1 + 16 + 64
	WindowAuthSize = 1 + 16 + 32
	// TagSize is the length of a dentry's tag.
	TagSize = 16
)

// Authenticate makes the authenticator of an inode: fields is the encoding of all its authenticated
// fields, p the digests of its rows.
func (k *Keys) Authenticate(fields []byte, p Sums) []byte {
	out := make([]byte, AuthSize)
	copy(out[17:], p.Rows[:])
	copy(out[49:], p.Xattrs[:])
	k.authenticate(labelInode, fields, out)
	return out
}

// Verify checks an inode's authenticator and returns the digests in it. Kind Corrupt, also if auth
// is empty.
func (k *Keys) Verify(fields, auth []byte) (Sums, error) {
	var b [AuthSize]byte
	if err := k.verify("verify inode", labelInode, fields, auth, b[:]); err != nil {
		return Sums{}, err
	}
	return Sums{Rows: Digest(b[17:49]), Xattrs: Digest(b[49:])}, nil
}

// AuthenticateWindow makes the authenticator of a window behind a file's first: fields is the
// encoding of fid, index and v, d the digest of its extents.
func (k *Keys) AuthenticateWindow(fields []byte, d Digest) []byte {
	out := make([]byte, WindowAuthSize)
	copy(out[17:], d[:])
	k.authenticate(labelWindow, fields, out)
	return out
}

// VerifyWindow checks a window's authenticator and returns the digest in it. Kind Corrupt.
func (k *Keys) VerifyWindow(fields, auth []byte) (Digest, error) {
	var b [WindowAuthSize]byte
	if err := k.verify("verify window", labelWindow, fields, auth, b[:]); err != nil {
		return Digest{}, err
	}
	return Digest(b[17:]), nil
}

// authenticate turns 17 unused bytes ‖ sums into type ‖ MAC ‖ encrypted sums.
func (k *Keys) authenticate(label string, fields, out []byte) {
	s := k.getScratch()
	defer k.putScratch(s)
	out[0] = authMAC
	copy(out[1:17], s.mac(s.auth, label, fields, out[17:], nil)[:])
	k.cryptSums(s, out)
}

// verify opens auth into b, which has the length that auth must have.
func (k *Keys) verify(op, label string, fields, auth, b []byte) error {
	switch {
	case len(auth) == 0:
		return lcfs.Errorf(op, lcfs.Corrupt, "there is no authenticator")
	case auth[0] != authMAC:
		return lcfs.Errorf(op, lcfs.Corrupt, "an authenticator of type %d, this lcfs knows %d", auth[0], authMAC)
	case len(auth) != len(b):
		return lcfs.Errorf(op, lcfs.Corrupt, "an authenticator of %d bytes, want %d", len(auth), len(b))
	}
	s := k.getScratch()
	defer k.putScratch(s)
	copy(b, auth)
	k.cryptSums(s, b)
	if subtle.ConstantTimeCompare(s.mac(s.auth, label, fields, b[17:], nil)[:16], auth[1:17]) != 1 {
		return lcfs.Errorf(op, lcfs.Corrupt, "the authenticator does not match")
	}
	return nil
}

func (k *Keys) cryptSums(s *scratch, auth []byte) {
	s.x = [16]byte(auth[1:])
	xorCTR(k.sums, s, auth[17:])
}

// DentryTag authenticates one dentry of directory parent, so that a look-up needs no other row. row
// is the dentry's authenticated encoding, key included.
func (k *Keys) DentryTag(parent lcfs.FID, row []byte) []byte {
	s := k.getScratch()
	defer k.putScratch(s)
	return append(make([]byte, 0, TagSize), s.mac(s.auth, labelDentry, parent[:], row, nil)[:TagSize]...)
}

// VerifyDentryTag checks a dentry's tag. Kind Corrupt.
func (k *Keys) VerifyDentryTag(parent lcfs.FID, row, tag []byte) error {
	s := k.getScratch()
	defer k.putScratch(s)
	if subtle.ConstantTimeCompare(s.mac(s.auth, labelDentry, parent[:], row, nil)[:TagSize], tag) != 1 {
		return lcfs.Errorf("verify dentry", lcfs.Corrupt, "the tag does not match")
	}
	return nil
}

// CommitMAC authenticates a chunk's committed length and root; header is the chunk's 64 byte
// header.
func (k *Keys) CommitMAC(header []byte, length int64, root lcfs.Hash) [16]byte {
	s := k.getScratch()
	defer k.putScratch(s)
	var n [8]byte
	binary.BigEndian.PutUint64(n[:], uint64(length))
	return [16]byte(s.mac(s.commit, labelCommit, header, n[:], root[:])[:])
}

// VerifyCommit checks a chunk's committed length and root. Kind Corrupt.
func (k *Keys) VerifyCommit(header []byte, length int64, root lcfs.Hash, mac [16]byte) error {
	want := k.CommitMAC(header, length, root)
	if subtle.ConstantTimeCompare(want[:], mac[:]) != 1 {
		return lcfs.Errorf("verify chunk", lcfs.Corrupt, "length and root do not match their MAC")
	}
	return nil
}
