package access

import (
	"encoding/hex"
	"slices"
	"strings"
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// MountedLast reports whether a member of the volume has had its latest mount on a client.
func MountedLast(v *state.View, client string) bool {
	last := v.In(lcfs.VolumeOfClient(client)).LastMounts()
	return slices.ContainsFunc(last, func(m state.LastMount) bool { return m.Client == client })
}

// HasSession reports whether a client has a session, connected or not.
func HasSession(v *state.View, client string) bool {
	return slices.ContainsFunc(v.Sessions(), func(s state.Session) bool { return s.Client == client })
}

// RecordKey records that the client of a server's machine has shown a member's key, unless the
// record names a member of ring already. MountedLast misses the machine that has only made the
// volume, and all but one of the machines that share a key. ring is nil while there is no volume.
func RecordKey(t *term.Term, ring *keys.Keyring, client string, member [32]byte) error {
	if !strings.HasPrefix(client, pki.MachinePrefix) {
		return nil // other clients may come and go without number
	}
	var shown string
	t.View(func(v *state.View) { shown = v.Option(state.KeyOfPrefix + client) })
	if shown == hex.EncodeToString(member[:]) || isMember(ring, shown) {
		return nil
	}
	_, err := t.Propose(&state.SetOption{Name: state.KeyOfPrefix + client, Value: hex.EncodeToString(member[:])})
	return err
}

// HasShownKey reports whether a client is known to have a key that opens its volume. RecordKey
// covers only the machines of servers, so mounts count, too.
func HasShownKey(v *state.View, client string) bool {
	row, _ := v.In(lcfs.VolumeOfClient(client)).Keyring()
	ring, err := keys.ParseKeyring(row.Data)
	return err == nil && isMember(ring, v.Option(state.KeyOfPrefix+client)) ||
		MountedLast(v, client) || HasSession(v, client)
}

func isMember(ring *keys.Keyring, hexKey string) bool {
	key, err := hex.DecodeString(hexKey)
	if ring == nil || err != nil || len(key) != 32 {
		return false
	}
	s, is := ring.Member([32]byte(key))
	return is && !s.HasExpired(time.Now())
}
