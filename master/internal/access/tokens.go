package access

import (
	"cmp"
	"encoding/hex"
	"encoding/json"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"lcfs/master/internal/local"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// enoughMasters is the number of masters at which a token of lcfs.RoleMachine admits no more.
const enoughMasters = 3

// CreateToken makes a token with which uses machines can join in a role, within ttl. The token is a
// secret. Kind Invalid.
func (i *Issuer) CreateToken(volume lcfs.VolumeNumber, role lcfs.Role, ttl time.Duration, uses int) (string, error) {
	t, err := i.createToken(volume, role, ttl, uses, uses > 1 || role == lcfs.RoleMachine)
	if err != nil {
		return "", err
	}
	return t.String(), nil
}

func (i *Issuer) createToken(volume lcfs.VolumeNumber, role lcfs.Role, ttl time.Duration, uses int,
	shared bool) (*pki.Token, error) {
	const op = "create token"
	if role < lcfs.RoleMaster || role > lcfs.RoleMachine {
		return nil, lcfs.Errorf(op, lcfs.Invalid, "role %d", role)
	}
	if volume != lcfs.FirstVolume && role != lcfs.RoleClient {
		return nil, lcfs.Errorf(op, lcfs.Invalid, "the token of a further volume admits only clients")
	}
	if err := pki.CheckTokenLimits(ttl, uses); err != nil {
		return nil, err
	}
	t := pki.Token{Role: role, Masters: i.Term.Masters(), CAFingerprint: i.Term.Secrets().CA.Fingerprint(),
		CID: i.Term.CID, Secret: pki.NewTokenSecret(), Expiry: time.Now().Add(ttl)}
	var ring state.Keyring
	var formatted bool
	i.Term.View(func(v *state.View) { ring, formatted = v.In(volume).Keyring() })
	if formatted {
		k, err := keys.ParseKeyring(ring.Data)
		if err != nil {
			return nil, err
		}
		t.VID = k.VID()
	}
	i.enrolling.Lock()
	defer i.enrolling.Unlock()
	if !hasVolume(i.Self, volume) { // no option may follow DestroyVolume
		return nil, lcfs.Errorf(op, lcfs.NotFound, "the volume is destroyed")
	}
	if shared {
		err := i.forgetUsesOfExpiredTokens()
		if err == nil {
			name := state.UsesPrefix + hexHash(t.Hash())
			_, err = i.Term.Propose(&state.SetOption{Name: name, Value: strconv.Itoa(uses)})
		}
		if err != nil {
			return nil, err
		}
	}
	if _, err := i.Term.Propose(&state.CreateToken{Token: state.Token{Hash: t.Hash(), Role: role,
		Expiry: t.Expiry.UnixNano(), Volume: volume}}); err != nil {
		return nil, err
	}
	return &t, nil
}

// ListTokens returns the tokens that can still admit a machine, in the order in which they expire.
func (i *Issuer) ListTokens() (list []*wire.ListedToken) {
	i.Term.View(func(v *state.View) {
		used := map[string]int{}
		for _, s := range readSeats(v) {
			used[s.Token]++
		}
		for hash, t := range liveTokens(v) {
			uses, _ := strconv.Atoi(v.Option(state.UsesPrefix + hash))
			if left := max(uses, 1) - used[hash]; left > 0 || isInvitation(v, t) {
				list = append(list, &wire.ListedToken{Id: pki.TokenID(t.Hash), Role: uint32(t.Role),
					UsesLeft: uint32(left), Expires: t.Expiry, Invitation: isInvitation(v, t),
					Volume: nameVolume(v, t.Volume)})
			}
		}
	})
	slices.SortFunc(list, func(a, b *wire.ListedToken) int { return cmp.Compare(a.Expires, b.Expires) })
	return list
}

// RevokeTokens makes all tokens and invitations invalid, and returns how many had not expired.
func (i *Issuer) RevokeTokens() (int, error) { return i.RevokeToken("") }

// RevokeToken is RevokeTokens for the tokens whose hash, in hex, begins with id.
func (i *Issuer) RevokeToken(id string) (int, error) {
	return i.expireTokens(func(_ *state.View, t state.Token) bool { return strings.HasPrefix(hexHash(t.Hash), id) })
}

// RevokeSharedTokens makes a volume's shared tokens invalid. A machine that is removed may have
// one, and must not come back with it.
func (i *Issuer) RevokeSharedTokens(volume lcfs.VolumeNumber) error {
	_, err := i.expireTokens(func(v *state.View, t state.Token) bool {
		return t.Volume == volume && v.Option(state.UsesPrefix+hexHash(t.Hash)) != "" && !isInvitation(v, t)
	})
	return err
}

func (i *Issuer) expireTokens(matches func(*state.View, state.Token) bool) (int, error) {
	i.enrolling.Lock()
	defer i.enrolling.Unlock()
	return i.expireTokensLocked(matches)
}

func (i *Issuer) expireTokensLocked(matches func(*state.View, state.Token) bool) (int, error) {
	var tokens map[string]state.Token
	i.Term.View(func(v *state.View) {
		tokens = liveTokens(v)
		maps.DeleteFunc(tokens, func(_ string, t state.Token) bool { return !matches(v, t) })
	})
	for _, t := range tokens {
		if err := i.expireToken(t); err != nil {
			return 0, err
		}
	}
	return len(tokens), nil
}

// expireToken moves a token's expiry to 1970. The next new token deletes the row.
func (i *Issuer) expireToken(t state.Token) error {
	t.Expiry = 0
	_, err := i.Term.Propose(&state.CreateToken{Token: t})
	return err
}

// forgetUsesOfExpiredTokens deletes the options of tokens that have expired. It keeps a seat with a
// server that has yet to serve, because that machine may come back with a new token.
func (i *Issuer) forgetUsesOfExpiredTokens() error {
	var stale []string
	i.Term.View(func(v *state.View) {
		live := liveTokens(v)
		for _, prefix := range []string{state.UsesPrefix, state.InviterPrefix} {
			for name := range v.Options(prefix) {
				if _, ok := live[strings.TrimPrefix(name, prefix)]; !ok {
					stale = append(stale, name)
				}
			}
		}
		for name, s := range readSeats(v) {
			if _, ok := live[s.Token]; !ok && !s.hasServerYetToServe(v) {
				stale = append(stale, name)
			}
		}
	})
	for _, name := range stale {
		if _, err := i.Term.Propose(&state.SetOption{Name: name}); err != nil {
			return err
		}
	}
	return nil
}

func hexHash(hash [32]byte) string { return hex.EncodeToString(hash[:]) }

// liveTokens returns the tokens that have not expired, by hexHash.
func liveTokens(v *state.View) map[string]state.Token {
	live := map[string]state.Token{}
	for _, t := range v.Tokens() {
		if time.Now().UnixNano() < t.Expiry {
			live[hexHash(t.Hash)] = t
		}
	}
	return live
}

// seat is one machine's use of a shared token.
type seat struct {
	Token string               `json:"token"` // hexHash
	Names map[lcfs.Role]string `json:"names"`
}

// readSeats returns all seats by the names of their options.
func readSeats(v *state.View) map[string]seat {
	seats := map[string]seat{}
	for name, value := range v.Options(state.SeatPrefix) {
		var s seat
		_ = json.Unmarshal([]byte(value), &s) // takeSeat wrote it
		seats[name] = s
	}
	return seats
}

// hasServerYetToServe reports whether a server of this seat has enrolled and never served.
func (s seat) hasServerYetToServe(v *state.View) bool {
	for _, name := range s.Names {
		if row, ok := v.Server(lcfs.ServerID(name)); ok && row.State == state.ServerEnrolled {
			return true
		}
	}
	return false
}

// admission is a valid token, as one machine has shown it.
type admission struct {
	state.Token
	uses     int    // 0 unless the token is shared
	seatName string // of the option
	seat     seat   // zero if the machine is new
	masters  int    // in the cluster

	invitation bool
	volumeName string
}

// findAdmission looks a token up. Kinds: Invalid; Unauthenticated if the token admits this machine
// in no role.
func findAdmission(self *local.Master, secret, seatSecret []byte) (*admission, error) {
	const op = "enrol"
	if len(seatSecret) == 0 || string(seatSecret) == string(make([]byte, 16)) { // the machine repeats no request
		fresh := pki.NewTokenSecret()
		seatSecret = fresh[:]
	}
	if len(secret) != 16 || len(seatSecret) != 16 {
		return nil, lcfs.Errorf(op, lcfs.Invalid, "a secret of %d bytes with a seat of %d", len(secret), len(seatSecret))
	}
	hash := pki.TokenHash([16]byte(secret))
	a := &admission{seatName: state.SeatPrefix + hexHash(pki.TokenHash([16]byte(seatSecret)))}
	others := 0 // machines that have used the token
	self.State.View(func(v *state.View) {
		for _, t := range v.Tokens() {
			if t.Hash == hash {
				a.Token = t
			}
		}
		a.volumeName = nameVolume(v, a.Volume)
		if a.uses, _ = strconv.Atoi(v.Option(state.UsesPrefix + hexHash(hash))); !a.isShared() {
			return
		}
		a.invitation = isInvitation(v, a.Token)
		for name, s := range readSeats(v) {
			if name == a.seatName {
				a.seat = s
			} else if s.Token == hexHash(hash) {
				others++
			}
		}
		maps.DeleteFunc(a.seat.Names, func(_ lcfs.Role, name string) bool {
			row, _ := v.Server(lcfs.ServerID(name))
			return row.State == state.ServerLeft // the machine needs a new name
		})
		for _, s := range v.Servers() {
			if s.Role == lcfs.RoleMaster && s.State != state.ServerLeft {
				a.masters++
			}
		}
	})
	switch {
	case a.Hash != hash:
		return nil, lcfs.Errorf(op, lcfs.Unauthenticated, "the token is unknown, used or expired")
	case time.Now().UnixNano() >= a.Expiry:
		return nil, lcfs.Errorf(op, lcfs.Unauthenticated, "the token has expired")
	case a.isShared() && others >= a.uses:
		return nil, lcfs.Errorf(op, lcfs.Unauthenticated, "the token is used up (--uses %d)", a.uses)
	}
	for _, name := range a.seat.Names {
		if err := a.checkVolumeOf(name); err != nil {
			return nil, err
		}
	}
	return a, nil
}

func (a *admission) isShared() bool { return a.uses > 0 }

// checkRole refuses a role that the token does not admit. Kinds: Unauthenticated, Limit.
func (a *admission) checkRole(role lcfs.Role) error {
	const op = "enrol"
	if !pki.Admits(a.Role, role) {
		return lcfs.Errorf(op, lcfs.Unauthenticated, "the token is for a %s, not for a %s", a.Role, role)
	}
	if role == lcfs.RoleMaster && a.Role == lcfs.RoleMachine && a.seat.Names[role] == "" && a.masters >= enoughMasters {
		return lcfs.Errorf(op, lcfs.Limit, "the cluster has %d masters already", a.masters).
			WithRemedy("for another one, make a token with 'lcfs token create --role master'")
	}
	return nil
}

// takeSeat returns the command that counts this machine's use and records its name in a role.
func (a *admission) takeSeat(role lcfs.Role, name string) state.Command {
	if a.seat.Token = hexHash(a.Hash); a.seat.Names == nil {
		a.seat.Names = map[lcfs.Role]string{}
	}
	a.seat.Names[role] = name
	value, _ := json.Marshal(a.seat) // texts and numbers
	return &state.SetOption{Name: a.seatName, Value: string(value)}
}
