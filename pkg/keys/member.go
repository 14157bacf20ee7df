package keys

import (
	"crypto/ed25519"

	"lcfs/pkg/lcfs"
)

const labelSession = "lcfs/v1/session" // Ed25519: a session of a member

// Claim is the statement that a member signs to prove that a session is its own. The signature
// covers all fields, so no other machine or session can reuse it.
type Claim struct {
	CID     lcfs.ClusterID
	Session lcfs.SessionID // as the mount has chosen it
	Machine string         // name in the certificate with which the session is opened
}

func (c Claim) signedBytes() []byte {
	b := append([]byte(labelSession), c.CID[:]...)
	return append(append(b, c.Session[:]...), c.Machine...)
}

// Sign signs a claim, and returns the public half of the member key with the signature.
func (id *Identity) Sign(c Claim) (member, signature []byte) {
	return id.member.Public().(ed25519.PublicKey), ed25519.Sign(id.member, c.signedBytes())
}

// SignedBy reports whether the claim has a signature by this member key.
func (c Claim) SignedBy(member, signature []byte) bool {
	return len(member) == ed25519.PublicKeySize && ed25519.Verify(member, c.signedBytes(), signature)
}

// Member returns the slot with this member key; false if there is none.
func (k *Keyring) Member(key [32]byte) (Slot, bool) {
	for _, s := range k.slots {
		if s.member == key {
			return s, true
		}
	}
	return Slot{}, false
}

// ManagesProjects reports whether the member with this key may change and delete all projects.
func (k *Keyring) ManagesProjects(key [32]byte) bool { return k.ProjectRight(key) == RightProjects }

// ProjectRight returns the right over projects of the member with this key: RightProjects,
// RightOwnProjects or 0. The first slot is the creator's for ever, and needs no bit.
func (k *Keyring) ProjectRight(key [32]byte) uint8 {
	switch s, ok := k.Member(key); {
	case !ok || s.OnlyReads():
		return 0
	case s.Rights&RightProjects != 0 || key == k.slots[0].member:
		return RightProjects
	default:
		return s.Rights & RightOwnProjects
	}
}
