package pki

import (
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"encoding/hex"
	"strings"
	"time"
	"unicode"

	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

const (
	tokenPrefix   = "lcfs1-" // 1 is the version
	tokenSum      = 4        // bytes of checksum
	maxTokenText  = 4096
	maxTokenAddr  = 260 // a DNS name of 253 bytes and a port
	maxTokenAddrs = 8
)

// tokenText has one case and no digits that look like letters, so a token can be read aloud.
var tokenText = base32.StdEncoding.WithPadding(base32.NoPadding)

// Token lets machines join a cluster; the masters know how many. Its text is a secret until it is
// used up: do not log a Token.
type Token struct {
	Role          lcfs.Role
	Masters       []string // host:port of the masters' control port
	CAFingerprint [32]byte
	CID           lcfs.ClusterID
	VID           lcfs.VolumeID // the volume that a client pins; zero if there is none yet
	Secret        [16]byte
	Expiry        time.Time // whole seconds

	// Seat is no part of the text. The joining machine may set it to a random secret. All
	// enrolments with one seat count as one use of a shared token, and a repeated enrolment gets
	// the same name.
	Seat [16]byte
}

// MachinePrefix begins the name of every client that has joined with a token of lcfs.RoleMachine,
// or with an invitation.
const MachinePrefix = "client-m"

// Admits reports whether a token of role admits a machine as want.
func Admits(role, want lcfs.Role) bool {
	return validRole(want) && (role == want || role == lcfs.RoleMachine)
}

// CheckTokenLimits refuses a life or a number of uses that no token can have. Kind Invalid.
func CheckTokenLimits(ttl time.Duration, uses int) error {
	const op, maxLife, maxUses = "create token", 30 * 24 * time.Hour, 1000
	if ttl < time.Second || ttl > maxLife {
		return lcfs.Errorf(op, lcfs.Invalid, "a token cannot last %s", units.Duration(ttl)).
			WithRemedy("give --ttl 1s to %s", units.Duration(maxLife))
	}
	if uses < 1 || uses > maxUses {
		return lcfs.Errorf(op, lcfs.Invalid, "a token cannot have %d uses", uses).
			WithRemedy("give --uses 1 to %d", maxUses)
	}
	return nil
}

// NewTokenSecret returns a random secret.
func NewTokenSecret() (s [16]byte) { rand.Read(s[:]); return }

// TokenHash returns the hash of a token's secret. The masters store and look up tokens by this
// hash.
func TokenHash(secret [16]byte) [32]byte {
	return sha256.Sum256(append([]byte(labelJoinHash), secret[:]...))
}

// TokenID returns the name under which people see the token with this hash. It is no secret.
func TokenID(hash [32]byte) string { return hex.EncodeToString(hash[:6]) }

// Hash is TokenHash of t's secret.
func (t Token) Hash() [32]byte { return TokenHash(t.Secret) }

// String returns one line of about 200 lower-case letters and digits that begins with "lcfs1-". It
// holds the first 8 masters.
func (t Token) String() string { return tokenPrefix + encodeWithChecksum(t.appendFields(nil)) }

func (t Token) appendFields(b []byte) []byte {
	b = append(b, byte(t.Role))
	b = append(b, t.Secret[:]...)
	b = binary.BigEndian.AppendUint64(b, uint64(t.Expiry.Unix()))
	b = append(b, t.CID[:]...)
	b = append(b, t.CAFingerprint[:]...)
	if t.VID == (lcfs.VolumeID{}) {
		b = fields.AppendBytes(b, "")
	} else {
		b = fields.AppendBytes(b, t.VID[:])
	}
	for _, addr := range t.Masters[:min(len(t.Masters), maxTokenAddrs)] {
		if len(addr) <= maxTokenAddr { // a longer address cannot be reached
			b = fields.AppendBytes(b, addr)
		}
	}
	return b
}

func encodeWithChecksum(b []byte) string {
	sum := tokenChecksum(b)
	return strings.ToLower(tokenText.EncodeToString(append(b, sum[:]...)))
}

func tokenChecksum(b []byte) [tokenSum]byte {
	sum := sha256.Sum256(append([]byte(labelJoinSum), b...))
	return [tokenSum]byte(sum[:tokenSum])
}

// ParseToken parses a token's text; case, white space and line breaks do not matter. Kinds: Invalid
// if the text was mistyped or cut off, as opposed to a token that the masters do not know;
// VersionMismatch if a newer lcfs made it.
func ParseToken(s string) (Token, error) {
	const op = "read token"
	if IsInvitation(s) {
		return Token{}, lcfs.Errorf(op, lcfs.Invalid, "this is an invitation, not a token").WithRemedy(
			"paste it into 'lcfs mount --join - MOUNTPOINT', or make a token with 'lcfs token create' on a master")
	}
	b, err := decodeWithChecksum(op, s, tokenPrefix)
	if err != nil {
		return Token{}, err
	}
	return parseTokenFields(op, b)
}

// squeezeText returns s in lower case and without white space.
func squeezeText(s string) string {
	return strings.ToLower(strings.Map(func(r rune) rune {
		if unicode.IsSpace(r) {
			return -1
		}
		return r
	}, s))
}

func decodeWithChecksum(op, s, prefix string) ([]byte, error) {
	if len(s) > maxTokenText {
		return nil, lcfs.Errorf(op, lcfs.Invalid, "%d bytes are too long for a token", len(s))
	}
	text, ok := strings.CutPrefix(squeezeText(s), prefix)
	if !ok {
		if version, _, found := strings.Cut(text, "-"); found && strings.HasPrefix(version, "lcfs") {
			return nil, lcfs.Errorf(op, lcfs.VersionMismatch, "the token begins with %q, this lcfs knows %q", version+"-",
				prefix)
		}
		return nil, lcfs.Errorf(op, lcfs.Invalid, "a token begins with %q", prefix)
	}
	text = strings.ToUpper(text)
	b, err := tokenText.DecodeString(text)
	// DecodeString ignores the spare bits of the last letters, so encode again and compare
	if err != nil || len(b) < tokenSum || tokenText.EncodeToString(b) != text {
		return nil, lcfs.Errorf(op, lcfs.Invalid, "mistyped or cut off")
	}
	b, sum := b[:len(b)-tokenSum], b[len(b)-tokenSum:]
	if want := tokenChecksum(b); !bytes.Equal(sum, want[:]) {
		return nil, lcfs.Errorf(op, lcfs.Invalid, "mistyped or cut off")
	}
	return b, nil
}

func parseTokenFields(op string, b []byte) (Token, error) {
	r := fields.Read(b)
	t := Token{Role: lcfs.Role(r.U8())}
	r.Fixed(t.Secret[:])
	t.Expiry = time.Unix(int64(r.U64()), 0)
	r.Fixed(t.CID[:])
	r.Fixed(t.CAFingerprint[:])
	vid := r.Bytes()
	if len(vid) == len(t.VID) {
		t.VID = lcfs.VolumeID(vid)
	} else if len(vid) != 0 {
		return Token{}, lcfs.Errorf(op, lcfs.Invalid, "a volume id of %d bytes", len(vid))
	}
	for !r.Failed() && !r.Done() {
		t.Masters = append(t.Masters, string(r.Bytes()))
	}
	if !r.Done() || !validRole(t.Role) && t.Role != lcfs.RoleMachine || len(t.Masters) > maxTokenAddrs {
		return Token{}, lcfs.Errorf(op, lcfs.Invalid, "the token's fields are invalid")
	}
	return t, nil
}
