package keys

import (
	"bufio"
	"cmp"
	"crypto/ed25519"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"strings"

	"filippo.io/age"

	"lcfs/pkg/lcfs"
)

// Identity holds the secret keys with which one machine or person opens a volume.
type Identity struct {
	// Volume is the volume that this identity was made for; a mount accepts no other. Zero until it
	// is known.
	Volume lcfs.VolumeID

	slot   *age.X25519Identity
	member ed25519.PrivateKey
	root   ed25519.PrivateKey // the volume's root key; nil except for the volume's creator
	origin *File              // the protected file that the identity came from, or nil
}

// NewIdentity generates an identity without a root key.
func NewIdentity() (*Identity, error) {
	//lint:ignore SA1019 the stored keys are X25519
	slot, err := age.GenerateX25519Identity()
	if err != nil {
		return nil, lcfs.E("make identity", lcfs.Other, err)
	}
	return &Identity{slot: slot, member: newKey()}, nil
}

func newKey() ed25519.PrivateKey {
	seed := make([]byte, ed25519.SeedSize)
	rand.Read(seed)
	return ed25519.NewKeyFromSeed(seed)
}

// Recipient returns the public half of the slot secret, "age1…". The holder of the root key needs
// it to add a slot for this identity.
func (id *Identity) Recipient() string { return id.slot.Recipient().String() }

// MemberKey returns the public half of this member's signing key, as 64 hex digits.
func (id *Identity) MemberKey() string {
	return hex.EncodeToString(id.member.Public().(ed25519.PublicKey))
}

// HashTag returns a number for a text that the masters must not learn. The number depends only on
// the text and on this identity's secret.
func (id *Identity) HashTag(tag string) uint64 {
	mac := hmac.New(sha256.New, id.member.Seed())
	mac.Write([]byte(labelTag + tag))
	return binary.BigEndian.Uint64(mac.Sum(nil))
}

// HasRoot reports whether the identity holds the volume's root key, which is needed to add slots.
func (id *Identity) HasRoot() bool { return id.root != nil }

const identityHeader = "lcfs-identity 1"

const identityComment = `# This is an identity of lcfs, a secret: who has this file can read the volume.
# Who has lost it, and every copy of it, can never read the volume again.
# Print a recovery copy with: lcfs key recovery
`

func (id *Identity) text() string {
	var b strings.Builder
	b.WriteString(identityHeader + "\n" + identityComment)
	if id.Volume != (lcfs.VolumeID{}) {
		fmt.Fprintf(&b, "volume %s\n", id.Volume)
	}
	fmt.Fprintf(&b, "# public: %s\nslot %s\n", id.Recipient(), id.slot)
	fmt.Fprintf(&b, "# public: %s\nmember %x\n", id.MemberKey(), id.member.Seed())
	if id.root != nil {
		fmt.Fprintf(&b, "# The volume's root key. It signs who may open the volume.\nroot %x\n", id.root.Seed())
	}
	return b.String()
}

// EncodeIdentity returns the content of id's file, which is secret.
func EncodeIdentity(id *Identity) []byte { return []byte(id.text()) }

// DecodeIdentity is the inverse of EncodeIdentity. Kind Invalid.
func DecodeIdentity(b []byte) (*Identity, error) { return parseIdentity(string(b)) }

// parseIdentity parses the output of Identity.text. Errors never quote the text, which is secret.
func parseIdentity(text string) (*Identity, error) {
	lines := bufio.NewScanner(strings.NewReader(text))
	if !lines.Scan() || strings.TrimSpace(lines.Text()) != identityHeader {
		return nil, lcfs.Errorf("read identity", lcfs.Invalid, "the first line is not %q", identityHeader)
	}
	id := &Identity{}
	for n := 2; lines.Scan(); n++ {
		line := strings.TrimSpace(lines.Text())
		if line == "" || line[0] == '#' {
			continue
		}
		if !id.parseLine(line) {
			return nil, lcfs.Errorf("read identity", lcfs.Invalid, "line %d makes no sense", n)
		}
	}
	if lines.Err() != nil || id.slot == nil || id.member == nil {
		return nil, lcfs.Errorf("read identity", lcfs.Invalid, "the key is incomplete")
	}
	return id, nil
}

func (id *Identity) parseLine(line string) bool {
	key, value, _ := strings.Cut(line, " ")
	var err error
	switch {
	case key == "volume" && id.Volume == lcfs.VolumeID{}:
		id.Volume, err = lcfs.ParseVolumeID(value)
	case key == "slot" && id.slot == nil:
		id.slot, err = age.ParseX25519Identity(value)
	case key == "member" && id.member == nil:
		id.member, err = parseSeed(value)
	case key == "root" && id.root == nil:
		id.root, err = parseSeed(value)
	default:
		return false
	}
	return err == nil
}

func parseSeed(s string) (ed25519.PrivateKey, error) {
	seed, err := hex.DecodeString(s)
	if err != nil || len(seed) != ed25519.SeedSize {
		return nil, lcfs.Invalid
	}
	return ed25519.NewKeyFromSeed(seed), nil
}

// LoadIdentity reads a key file without a passphrase. The kinds are those of ReadFile; a file with
// a passphrase gives ErrProtected, with kind AccessDenied.
func LoadIdentity(path string) (*Identity, error) {
	f, err := ReadFile(path)
	if err != nil {
		return nil, err
	}
	if f.IsProtected() {
		return nil, lcfs.Errorf("load identity", lcfs.AccessDenied, "%s: %w", path, ErrProtected).
			WithRemedy("open it with keys.ReadFile and File.Open, or run 'lcfs key protect --remove'")
	}
	return f.Open("")
}

func ioKind(err error) lcfs.Kind {
	if errors.Is(err, fs.ErrPermission) {
		return lcfs.AccessDenied
	}
	if k := lcfs.KindOf(err); k != lcfs.Other {
		return k
	}
	return lcfs.IO
}

// Save writes the identity to path atomically and durably, with mode 0600. It creates a missing
// directory with mode 0700. Kind Exist if the file holds another identity, or a root key that id
// lacks.
//
// Save never drops a passphrase, neither that of the file at path, nor that of the file which the
// identity came from. If the identity differs from that file, the error is ErrProtected.
func (id *Identity) Save(path string) error {
	f, protected := id.plainFile(), id.origin
	if old, err := ReadFile(path); err == nil && old.IsProtected() && f.canReplace(old) {
		protected = old
	}
	if protected != nil && !protected.hasSameKeys(f) {
		return lcfs.Errorf("save identity", lcfs.AccessDenied, "%s: %w", path, ErrProtected).
			WithRemedy("run 'lcfs key protect --remove' first")
	}
	return cmp.Or(protected, f).Save(path)
}
