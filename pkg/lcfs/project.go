package lcfs

import (
	"crypto/rand"
	"encoding/binary"
	"fmt"
	"strconv"
)

// ProjectID names a project: a directory tree with rules of its own. 0 is the volume.
type ProjectID uint64

// Limits of projects.
const (
	MaxProjects     = 10_000 // including deleted projects that still have files
	MaxProjectDepth = 8      // projects inside one another
	MaxProjectLabel = 128    // bytes
	MaxQuota        = 1 << 60
	// MaxOverdraft is by how many bytes a project may exceed its quota for data that a mount cannot
	// refuse any more. Another number would give commands in the masters' log another effect.
	MaxOverdraft = 64 << 20
)

// NewProjectID returns a random number of 48 bits. Masters of earlier releases store any number
// that a mount sends with an inode, so no mount may be able to guess the number of a later project.
func NewProjectID() ProjectID {
	var b [8]byte
	_, _ = rand.Read(b[2:]) // never fails
	return ProjectID(max(1, binary.BigEndian.Uint64(b[:])))
}

// String returns 12 hex digits.
func (p ProjectID) String() string { return fmt.Sprintf("%012x", uint64(p)) }

// MarshalText returns the same as String.
func (p ProjectID) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText parses the output of String.
func (p *ProjectID) UnmarshalText(text []byte) error {
	n, err := strconv.ParseUint(string(text), 16, 48)
	if err != nil || len(text) != 12 {
		return fmt.Errorf("project %q: want 12 hex digits", text)
	}
	*p = ProjectID(n)
	return nil
}

// Amount is a quantity of the two things that a quota limits: bytes in extents, and inodes.
type Amount struct{ Bytes, Files int64 }

// Add returns a + b.
func (a Amount) Add(b Amount) Amount { return Amount{a.Bytes + b.Bytes, a.Files + b.Files} }

// Sub returns a - b.
func (a Amount) Sub(b Amount) Amount { return Amount{a.Bytes - b.Bytes, a.Files - b.Files} }

// Min returns the smaller bytes and the smaller files of a and b.
func (a Amount) Min(b Amount) Amount { return Amount{min(a.Bytes, b.Bytes), min(a.Files, b.Files)} }

// Max returns the greater bytes and the greater files of a and b.
func (a Amount) Max(b Amount) Amount { return Amount{max(a.Bytes, b.Bytes), max(a.Files, b.Files)} }

// Covers reports whether a has at least the bytes and the files of b.
func (a Amount) Covers(b Amount) bool { return a.Bytes >= b.Bytes && a.Files >= b.Files }

// StorageClass has the rules of a project that decide how often and how long a chunk is stored. So
// bytes of different classes get different chunks.
type StorageClass struct {
	Replicas    uint8 // 0: the cluster's setting
	NoSnapshots bool
}
