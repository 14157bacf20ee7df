package pki

import (
	"crypto/hmac"
	"crypto/sha256"
	"strings"

	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
)

// The prefixes of an invitation. The digit is the version.
const (
	invitationPrefix = "lcfsinvite1-"
	personPrefix     = "lcfsinvite2-" // a release that knows no persons must refuse this invitation
)

// Invitation lets one machine join a cluster and get a key of its volume. Its text is a secret
// until it is used: do not log an Invitation.
type Invitation struct {
	// Token is for a client. The inviter sets the VID, and does not take the masters' word for it.
	Token       Token
	Secret      [16]byte // known to the inviter and the guest, and never to the masters
	IsForPerson bool     // the guest's mounts show all files as those of its user
}

// String returns one line like that of a token, which begins with "lcfsinvite".
func (i Invitation) String() string {
	return i.prefix() + encodeWithChecksum(i.Token.appendFields(i.Secret[:]))
}

func (i Invitation) prefix() string {
	if i.IsForPerson {
		return personPrefix
	}
	return invitationPrefix
}

// IsInvitation reports whether s begins like an invitation.
func IsInvitation(s string) bool { return strings.HasPrefix(squeezeText(s), "lcfsinvite") }

// ParseInvitation is ParseToken for an invitation.
func ParseInvitation(s string) (i Invitation, err error) {
	const op = "read invitation"
	i.IsForPerson = strings.HasPrefix(squeezeText(s), personPrefix)
	b, err := decodeWithChecksum(op, s, i.prefix())
	if err != nil {
		return i, err
	}
	i.Token, err = parseTokenFields(op, b[copy(i.Secret[:], b):])
	if err == nil && (i.Token.Role != lcfs.RoleClient || i.Token.VID == lcfs.VolumeID{} || len(i.Token.Masters) == 0) {
		err = lcfs.Errorf(op, lcfs.Invalid, "the invitation's fields are invalid")
	}
	return i, err
}

// ProveGuest returns the proof that a machine with these public keys and this name holds the
// invitation. The masters pass the proof on, and can make none for other keys.
func (i Invitation) ProveGuest(recipient, member, host string) []byte {
	b := append([]byte(labelInvite), i.Token.VID[:]...)
	for _, field := range []string{recipient, member, host} {
		b = fields.AppendBytes(b, field)
	}
	mac := hmac.New(sha256.New, i.Secret[:])
	mac.Write(b)
	return mac.Sum(nil)
}

// VerifyGuest reports whether proof is from ProveGuest. All arguments may come from a peer.
func (i Invitation) VerifyGuest(recipient, member, host string, proof []byte) bool {
	return len(recipient)+len(member)+len(host) <= maxMessage &&
		hmac.Equal(proof, i.ProveGuest(recipient, member, host))
}
