package keys

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"filippo.io/age"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/seal"
)

const (
	labelVolume  = "lcfs/v1/vid"     // SHA-256: the volume id
	labelKeyring = "lcfs/v1/keyring" // Ed25519: a keyring
	labelTag     = "lcfs/v1/tag"     // HMAC-SHA-256: the tag of a temporary snapshot
)

// Params are the parameters of a volume, fixed when it is formatted.
type Params struct {
	Suite       uint8       // cipher suite of new chunks, seal.Suite…
	Tree        merkle.Algo // hash of the trees over chunks
	BlockSize   int         // bytes of plaintext in a full block
	NamePadding int         // a name is padded to a multiple of this before it is sealed
}

// DefaultParams suit machines with AES instructions.
func DefaultParams() Params {
	return Params{
		Suite: seal.SuiteAES256GCM, Tree: merkle.BLAKE3,
		BlockSize: lcfs.BlockSize, NamePadding: seal.NamePadding,
	}
}

// isSupported reports whether this version can work with p.
func (p Params) isSupported() bool {
	return seal.ValidSuite(p.Suite) && p.Tree.Valid() && p.NamePadding == seal.NamePadding &&
		p.BlockSize >= 4<<10 && p.BlockSize <= 1<<20 && p.BlockSize&(p.BlockSize-1) == 0
}

// Keyring lists the members that may open a volume, with their wrapped keys. It is immutable: each
// change makes a new keyring with the next serial.
type Keyring struct {
	raw            []byte // signature included
	vid            lcfs.VolumeID
	rootKey        [32]byte // Ed25519
	generation     uint64   // raised when the masters are restored from a backup
	serial         uint64
	previous       [32]byte // SHA-256 of the keyring with the serial before
	params         Params
	authenticators uint8 // 1: required
	domains        []domain
	slots          []Slot
	compression    compression
}

// domain is a subtree with keys of its own. Domain 0 is the volume.
type domain struct {
	id, parent uint32
	root       lcfs.FID // the directory at its top
	write      uint32   // the epoch that new data is sealed under
	oldest     uint32   // the oldest epoch of records and names that is still accepted
	epochs     []epoch  // ascending
}

type epoch struct {
	id         uint32
	commitment [32]byte
	// the key of the epoch before, wrapped under this one's; may be empty. The first epoch of
	// domain 0 stores the rules for compression here.
	previous []byte
	// the parent domain's epoch for underParent; domain 0 has no parent, and stores the snapshot of
	// RetireEpochsBefore here
	parentEpoch uint32
	// this key, wrapped under the parent domain's of parentEpoch; may be empty. Domain 0 stores
	// allStay here.
	underParent []byte
}

// The rights of a slot, as bits. The masters enforce them: the keys are the same for all.
const (
	RightRead  uint8 = 1
	RightWrite uint8 = 2
	// RightProjects lets a member create, change and delete projects; see Keyring.ProjectRight.
	RightProjects uint8 = 4
	// RightOwnProjects lets a member create projects, and change and delete those that it has
	// created. It comes without RightProjects, so a release that does not know it grants nothing.
	RightOwnProjects uint8 = 8
)

// Slot gives one member access to the volume's keys.
type Slot struct {
	ID        uint64    // the serial of the keyring that added the slot
	Label     string    // for people
	Since     time.Time // when the slot was added; zero if an older release added it
	Until     time.Time // when the slot expires; zero = never
	Recipient string    // "age1…"
	Rights    uint8
	member    [32]byte // Ed25519
	keys      []byte   // age file for Recipient: the newest keys
	locked    []byte   // of a passphrase slot, which no command makes: the identity of Recipient
}

// MemberKey returns the member's public key as 64 hex digits.
func (s Slot) MemberKey() string { return hex.EncodeToString(s.member[:]) }

// Member returns the member's public key.
func (s Slot) Member() [32]byte { return s.member }

// OnlyReads reports whether the slot's member has no right to write.
func (s Slot) OnlyReads() bool { return s.Rights&RightWrite == 0 }

// Passphrase reports whether the slot is for a passphrase, not for a machine.
func (s Slot) Passphrase() bool { return len(s.locked) > 0 }

// VID returns the volume's id.
func (k *Keyring) VID() lcfs.VolumeID { return k.vid }

// Generation returns the first of the two numbers that order the keyrings of a volume; Serial is
// the second. A mount remembers the last keyring that it has seen.
func (k *Keyring) Generation() uint64 { return k.generation }

// Serial returns a number that rises by one with each change.
func (k *Keyring) Serial() uint64 { return k.serial }

// Params returns the volume's parameters.
func (k *Keyring) Params() Params { return k.params }

// RootFID returns the fid that the volume's root directory must have.
func (k *Keyring) RootFID() lcfs.FID { return k.domains[0].root }

// Slots returns a copy of the slots.
func (k *Keyring) Slots() []Slot { return append([]Slot(nil), k.slots...) }

// Bytes returns the encoded keyring with its signature. The caller must not change the bytes.
func (k *Keyring) Bytes() []byte { return k.raw }

func volumeID(rootKey []byte) lcfs.VolumeID {
	return sha256.Sum256(append([]byte(labelVolume), rootKey...))
}

// Format makes the first keyring of a new volume, with one slot, for id. It generates the volume's
// root key, stores that key in id and sets id.Volume: save id before sending the keyring anywhere.
// An id that already has a root key keeps it, so an interrupted format can be repeated. A second
// volume needs an identity of its own.
func Format(id *Identity, p Params) (*Keyring, error) {
	if !p.isSupported() {
		return nil, lcfs.Errorf("format volume", lcfs.Invalid, "parameters %+v", p)
	}
	if id.root == nil {
		id.root = newKey()
	}
	rootKey := id.root.Public().(ed25519.PublicKey)
	id.Volume = volumeID(rootKey)

	var key [32]byte
	rand.Read(key[:])
	k := &Keyring{
		vid: id.Volume, rootKey: [32]byte(rootKey), serial: 1, params: p, authenticators: 1,
		domains: []domain{{root: lcfs.NewFID(), write: 1, oldest: 1, epochs: []epoch{
			{id: 1, commitment: seal.Commitment(id.Volume, 0, 1, &key), underParent: allStay},
		}}},
	}
	slot := Slot{Label: "creator", Rights: RightRead | RightWrite, Recipient: id.Recipient(),
		member: [32]byte(id.member.Public().(ed25519.PublicKey))}
	if err := k.addSlot(slot, keySet{{0, 1}: &key}); err != nil {
		return nil, err
	}
	k.sign(id.root)
	return k, nil
}

// addSlot gives the slot the newest keys of set, and appends the slot to k.
func (k *Keyring) addSlot(s Slot, set keySet) error {
	s.ID, s.Since = k.serial, time.Now().Truncate(time.Second)
	if err := k.fillSlot(&s, set); err != nil {
		return err
	}
	k.slots = append(k.slots, s)
	return nil
}

// fillSlot puts the newest keys of set into the slot.
func (k *Keyring) fillSlot(s *Slot, set keySet) error {
	//lint:ignore SA1019 the stored keys are X25519
	r, err := age.ParseX25519Recipient(s.Recipient)
	if err != nil {
		return lcfs.E("give keys to a slot", lcfs.Invalid, err)
	}
	s.keys, err = encryptAgeFile(r, k.newestKeys(set).encode())
	return err
}

func (k *Keyring) sign(root ed25519.PrivateKey) {
	body := k.encode()
	k.raw = append(body, ed25519.Sign(root, append([]byte(labelKeyring), body...))...)
}

// Verify returns an error unless a mount may trust the keyring. The keyring must belong to the
// pinned volume, be signed by its root key, and be no older than the last keyring seen (zeros if
// there was none). Kind Unauthenticated; VersionMismatch if the keyring needs features that this
// release lacks.
func (k *Keyring) Verify(pinned lcfs.VolumeID, lastGeneration, lastSerial uint64) error {
	const op = "verify keyring"
	if err := k.verifySignature(pinned); err != nil {
		return err
	}
	switch {
	case k.generation < lastGeneration || k.generation == lastGeneration && k.serial < lastSerial:
		return lcfs.Errorf(op, lcfs.Unauthenticated, "the keyring is number %d.%d, older than %d.%d, which was seen before",
			k.generation, k.serial, lastGeneration, lastSerial)
	case !k.params.isSupported() || k.authenticators != 1:
		return lcfs.Errorf(op, lcfs.VersionMismatch, "parameters %+v, authenticators %d: unknown to this lcfs",
			k.params, k.authenticators)
	}
	return nil
}

// Succeeds returns an error unless the masters may replace old with this keyring. old is nil for
// the first keyring of a volume. The keyring must have the next serial, be made from old, and be
// signed by the same volume's root key. Kinds: Conflict if it does not follow on old, as when
// another change came first; Unauthenticated if the root key has not signed it. Mounts check the
// rest (Verify), as they may be newer than the masters.
func (k *Keyring) Succeeds(old *Keyring) error {
	const op = "replace keyring"
	vid, serial, generation, previous := k.vid, uint64(0), uint64(0), [32]byte{}
	if old != nil {
		vid, serial, generation, previous = old.vid, old.serial, old.generation, sha256.Sum256(old.raw)
	}
	if k.serial != serial+1 {
		return lcfs.Errorf(op, lcfs.Conflict, "the keyring has changed: it is number %d, and %d is to follow", serial,
			k.serial)
	}
	if err := k.verifySignature(vid); err != nil {
		return lcfs.E(op, lcfs.Unauthenticated, err)
	}
	if k.previous != previous || k.generation != generation {
		return lcfs.Errorf(op, lcfs.Conflict, "the new keyring was not made from the present one")
	}
	return nil
}

// verifySignature checks that the keyring belongs to volume vid, and that its root key has signed
// it.
func (k *Keyring) verifySignature(vid lcfs.VolumeID) error {
	const op = "verify keyring"
	body, signature := k.raw[:len(k.raw)-signatureSize], k.raw[len(k.raw)-signatureSize:]
	switch {
	case k.vid != vid || volumeID(k.rootKey[:]) != vid:
		return lcfs.Errorf(op, lcfs.Unauthenticated, "the keyring is of volume %s, want %s", k.vid, vid)
	case !ed25519.Verify(k.rootKey[:], append([]byte(labelKeyring), body...), signature):
		return lcfs.Errorf(op, lcfs.Unauthenticated, "the signature is wrong")
	}
	return nil
}

// AddSlot returns the next keyring, in which the holder of recipient ("age1…") can open the volume,
// too. root must hold the volume's root key and a slot of its own. The masters can read the label.
// Kinds: NotPermitted without the root key, Exist if the recipient has a slot, Invalid for a
// malformed argument.
func (k *Keyring) AddSlot(root *Identity, label, recipient, memberKey string) (*Keyring, error) {
	return k.AddSlotWith(root, RightRead|RightWrite, label, recipient, memberKey)
}

// AddSlotWith is AddSlot with these rights.
func (k *Keyring) AddSlotWith(root *Identity, rights uint8, label, recipient, memberKey string) (*Keyring, error) {
	s, err := newSlot(rights, label, recipient, memberKey)
	if err != nil {
		return nil, err
	}
	return k.withSlot(root, s)
}

func newSlot(rights uint8, label, recipient, memberKey string) (Slot, error) {
	member, err := hex.DecodeString(memberKey)
	if err != nil || len(member) != ed25519.PublicKeySize {
		return Slot{}, lcfs.Errorf("add slot", lcfs.Invalid, "member key %q: want 64 hex digits", memberKey)
	}
	recipient = strings.ToLower(strings.TrimSpace(recipient))
	return Slot{Label: label, Rights: rights, Recipient: recipient, member: [32]byte(member)}, nil
}

// SetManager is SetProjectRight with RightProjects, or with no right.
func (k *Keyring) SetManager(root *Identity, manages bool, label, recipient, memberKey string) (*Keyring, error) {
	if manages {
		return k.SetProjectRight(root, RightProjects, label, recipient, memberKey)
	}
	return k.SetProjectRight(root, 0, label, recipient, memberKey)
}

// SetProjectRight returns the next keyring, in which a member's right over projects is
// RightProjects, RightOwnProjects or 0. If the recipient has no slot, SetProjectRight adds one as
// AddSlot does; otherwise it ignores label. Further kinds: Exist if nothing would change;
// Unsupported for the creator, who keeps the right, and for a member who may only read.
func (k *Keyring) SetProjectRight(root *Identity, right uint8, label, recipient, memberKey string) (*Keyring, error) {
	const op = "change rights"
	if right != 0 && right != RightProjects && right != RightOwnProjects {
		return nil, lcfs.Errorf(op, lcfs.Invalid, "%d is no right over projects", right)
	}
	s, err := newSlot(RightRead|RightWrite|right, label, recipient, memberKey)
	if err != nil {
		return nil, err
	}
	i := slices.IndexFunc(k.slots, func(old Slot) bool { return old.Recipient == s.Recipient })
	switch {
	case i < 0:
		return k.withSlot(root, s)
	case k.slots[i].member != s.member:
		return nil, lcfs.Errorf(op, lcfs.Invalid, "%s has another member key", s.Recipient)
	case k.ProjectRight(s.member) == right:
		return nil, lcfs.Errorf(op, lcfs.Exist, "%q has these rights already", k.slots[i].Label)
	case i == 0:
		return nil, lcfs.Errorf(op, lcfs.Unsupported, "%q made the volume, and keeps all rights", k.slots[i].Label)
	case k.slots[i].OnlyReads():
		return nil, lcfs.Errorf(op, lcfs.Unsupported, "%q may only read", k.slots[i].Label)
	}
	return k.deriveNext(op, root, func(next *Keyring, _ keySet) error {
		next.slots[i].Rights = next.slots[i].Rights&^(RightProjects|RightOwnProjects) | right
		return nil
	})
}

// RenameSlot returns the next keyring, in which the slot of recipient has another label. Kinds:
// NotPermitted without the root key, NotFound, Invalid.
func (k *Keyring) RenameSlot(root *Identity, recipient, label string) (*Keyring, error) {
	const op = "rename slot"
	if len(label) > lcfs.MaxName || strings.Contains(label, "\n") {
		return nil, lcfs.Errorf(op, lcfs.Invalid, "a label is one line of at most %d bytes", lcfs.MaxName)
	}
	i := slices.IndexFunc(k.slots, func(s Slot) bool { return s.Recipient == recipient })
	if i < 0 {
		return nil, lcfs.Errorf(op, lcfs.NotFound, "%s has no slot", recipient)
	}
	return k.deriveNext(op, root, func(next *Keyring, _ keySet) error {
		next.slots[i].Label = label
		return nil
	})
}

// isRoot reports whether id holds the volume's root key.
func (k *Keyring) isRoot(id *Identity) bool {
	return id.root != nil && volumeID(id.root.Public().(ed25519.PublicKey)) == k.vid
}

func (k *Keyring) notRootError(op string) error {
	return lcfs.Errorf(op, lcfs.NotPermitted, "this identity does not hold the root key of volume %s", k.vid)
}

func (k *Keyring) withSlot(root *Identity, s Slot) (*Keyring, error) {
	if !k.isRoot(root) {
		return nil, k.notRootError("add slot")
	}
	if len(s.Label) > lcfs.MaxName {
		return nil, lcfs.Errorf("add slot", lcfs.Invalid, "the label has more than %d bytes", lcfs.MaxName)
	}
	for _, old := range k.slots {
		if old.Recipient == s.Recipient {
			return nil, lcfs.Errorf("add slot", lcfs.Exist, "%s has slot %d, %q", s.Recipient, old.ID, old.Label)
		}
	}
	return k.deriveNext("add slot", root, func(next *Keyring, set keySet) error { return next.addSlot(s, set) })
}

// deriveNext returns the keyring that follows on k, modified by change. set has all keys.
func (k *Keyring) deriveNext(op string, root *Identity,
	change func(next *Keyring, set keySet) error) (*Keyring, error) {
	if !k.isRoot(root) {
		return nil, k.notRootError(op)
	}
	set, err := k.unlockKeys(root)
	if err != nil {
		return nil, err
	}
	next := *k
	next.domains, next.slots = slices.Clone(k.domains), slices.Clone(k.slots)
	next.serial++
	next.previous = sha256.Sum256(k.raw)
	if err := change(&next, set); err != nil {
		return nil, err
	}
	if next.sign(root.root); len(next.raw) > maxKeyring {
		return nil, lcfs.Errorf(op, lcfs.Limit, "the keyring would be longer than %d bytes", maxKeyring)
	}
	return &next, nil
}
