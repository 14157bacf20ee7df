package lcfs

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"regexp"
	"strconv"
)

// Ino is an inode number: below 2^48 and never reused. A mount takes it from a range that the
// masters gave to its session. The kernel sees it as the node id.
type Ino uint64

// RootIno is the root directory of the first volume. 0 names no inode.
const RootIno Ino = 1

// WholeVolume stands for all directories in a list of leases on directories.
const WholeVolume Ino = 0

// MaxIno is the first number that is no inode: bits 48 to 62 select a view, bit 63 marks virtual
// nodes.
const MaxIno Ino = 1 << 48

// GroupBits is the position of the masters' group in inode numbers and in the counters of chunk
// ids: bits 40 to 47. There is one group, 0.
const GroupBits = 40

// ChunkID names a chunk within a cluster, for ever: incarnation (16 bits) ‖ counter
// (48 bits). 0 names no chunk.
type ChunkID uint64

// String returns the form used in file names and logs: 16 hex digits.
func (c ChunkID) String() string { return fmt.Sprintf("%016x", uint64(c)) }

// ParseChunkID parses the output of ChunkID.String.
func ParseChunkID(s string) (ChunkID, error) {
	if len(s) != 16 {
		return 0, fmt.Errorf("chunk id %q: want 16 hex digits", s)
	}
	v, err := strconv.ParseUint(s, 16, 64)
	return ChunkID(v), err
}

// Epoch distinguishes a placement of a replica from a later one on the same server: incarnation ‖
// raft index of the entry that placed it. Orders and reports with another epoch are void.
type Epoch uint64

// FID identifies an inode in the cryptography: 16 random bytes from the mount that creates it.
type FID [16]byte

// SessionID names one session of a mount. The mount chooses it at random.
type SessionID [16]byte

// ClusterID names a cluster. The first master chooses it, and it never changes.
type ClusterID [16]byte

// Salt is chosen at random when a chunk is opened. Id and salt together name a chunk.
type Salt [16]byte

// Tag returns the first four bytes of the salt, which data frames carry.
func (s Salt) Tag() uint32 { return binary.BigEndian.Uint32(s[:]) }

// Hash is a Merkle root or a leaf's hash. A root always travels with the length that it covers.
type Hash [32]byte

// VolumeID is SHA-256("lcfs/v1/vid" ‖ volume root public key); a mount pins it.
type VolumeID [32]byte

func (f FID) String() string       { return hex.EncodeToString(f[:]) }
func (s SessionID) String() string { return hex.EncodeToString(s[:]) }
func (c ClusterID) String() string { return hex.EncodeToString(c[:]) }
func (h Hash) String() string      { return hex.EncodeToString(h[:]) }
func (v VolumeID) String() string  { return hex.EncodeToString(v[:]) }

// IsZero reports whether f names no inode.
func (f FID) IsZero() bool { return f == FID{} }

// NewFID returns a random FID. It cannot fail: crypto/rand.Read ends the process instead.
func NewFID() (f FID) { rand.Read(f[:]); return }

// NewSessionID returns a random session id.
func NewSessionID() (s SessionID) { rand.Read(s[:]); return }

// NewClusterID returns a random cluster id.
func NewClusterID() (c ClusterID) { rand.Read(c[:]); return }

// NewSalt returns a random salt.
func NewSalt() (s Salt) { rand.Read(s[:]); return }

// ParseClusterID reads 32 hex digits.
func ParseClusterID(s string) (c ClusterID, err error) { return c, parseHex(c[:], s, "cluster id") }

// ParseVolumeID reads 64 hex digits.
func ParseVolumeID(s string) (v VolumeID, err error) { return v, parseHex(v[:], s, "volume id") }

func parseHex(dst []byte, s, what string) error {
	if len(s) != 2*len(dst) {
		return fmt.Errorf("%s %q: want %d hex digits", what, s, 2*len(dst))
	}
	if _, err := hex.Decode(dst, []byte(s)); err != nil {
		return fmt.Errorf("%s %q: %w", what, s, err)
	}
	return nil
}

// ServerID is the name of a master or a chunkserver, fixed at its enrolment.
type ServerID string

var serverName = regexp.MustCompile(`^[a-z0-9-]{1,63}$`)

// Valid reports whether s is a name that a server may have: 1 to 63 of a-z, 0-9 and '-'.
func (s ServerID) Valid() bool { return serverName.MatchString(string(s)) }

// Role is the kind of process that a certificate, a token or a ticket is for.
type Role uint8

// The roles. Their numbers are on the wire.
const (
	RoleMaster Role = iota + 1
	RoleChunkserver
	RoleClient
	// RoleMachine is the role of tokens only. Such a token admits a machine in the other three
	// roles.
	RoleMachine
)

var roleNames = map[Role]string{RoleMaster: "master", RoleChunkserver: "chunkserver", RoleClient: "client"}

func (r Role) String() string {
	if n, ok := roleNames[r]; ok {
		return n
	}
	if r == RoleMachine {
		return "machine"
	}
	return fmt.Sprintf("role(%d)", uint8(r))
}

// ParseRole reads "master", "chunkserver" or "client".
func ParseRole(s string) (Role, error) {
	for r, n := range roleNames {
		if n == s {
			return r, nil
		}
	}
	return 0, fmt.Errorf("role %q: want master, chunkserver or client", s)
}
