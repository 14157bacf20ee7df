package pki

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"maps"
	"sync"
	"time"

	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
)

// TicketKey is the masters' shared secret for the data plane. It is part of their state, and never
// leaves them.
type TicketKey [32]byte

// NewTicketKey returns a random key.
func NewTicketKey() (k TicketKey) { rand.Read(k[:]); return }

// ServerKey is the key that a chunkserver shares with the masters for one hour. It travels only on
// the chunkserver's control stream. A value; safe for concurrent use.
type ServerKey struct {
	Hour int64 // hours since 1970; Hour gives it
	Key  [32]byte
}

// MaxCredentialLife is how long after its signing a ticket or capability is certain to be accepted.
// The rollover of keys cuts a later expiry short.
const MaxCredentialLife = 2 * time.Hour

const (
	keyHoursBack  = 2
	keyHoursAhead = 1
	keyHours      = keyHoursBack + 1 + keyHoursAhead
)

// Hour returns the number of t's hour, by which keys are named.
func Hour(t time.Time) int64 { return t.Unix() / 3600 }

// Server derives the key of a chunkserver for an hour. It takes 0.3 µs, so callers need no cache.
func (k TicketKey) Server(id lcfs.ServerID, hour int64) ServerKey {
	var buf [maxMessage]byte
	msg := fields.AppendBytes(append(buf[:0], labelServerKey...), id)
	msg = binary.BigEndian.AppendUint32(msg, uint32(hour))
	return ServerKey{Hour: hour, Key: hmacSHA256((*[32]byte)(&k), msg)}
}

// Leader returns a proof that there was a leader with this incarnation and term. Chunkservers keep
// the proof for masters that are restored from a backup. Such masters know neither number, and must
// not believe an unproven claim that they are outdated.
func (k TicketKey) Leader(incarnation uint32, term uint64) (proof [16]byte) {
	var buf [maxMessage]byte
	msg := binary.BigEndian.AppendUint32(append(buf[:0], labelLeader...), incarnation)
	sum := hmacSHA256((*[32]byte)(&k), binary.BigEndian.AppendUint64(msg, term))
	return [16]byte(sum[:])
}

// Position returns a proof that the masters have applied the command with this log index and time.
// Mounts and chunkservers keep the proof for later leaders.
func (k TicketKey) Position(incarnation uint32, index uint64, time int64) (proof [16]byte) {
	var buf [maxMessage]byte
	msg := binary.BigEndian.AppendUint32(append(buf[:0], labelPosition...), incarnation)
	msg = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(msg, index), uint64(time))
	sum := hmacSHA256((*[32]byte)(&k), msg)
	return [16]byte(sum[:])
}

// Succession returns a proof that the masters which were restored at this time have replaced the
// earlier ones.
func (k TicketKey) Succession(restored int64) (proof [16]byte) {
	var buf [maxMessage]byte
	msg := binary.BigEndian.AppendUint64(append(buf[:0], labelSuccession...), uint64(restored))
	sum := hmacSHA256((*[32]byte)(&k), msg)
	return [16]byte(sum[:])
}

// Gossip returns the gossip key for the time after these servers have left. left is sorted by name.
func (k TicketKey) Gossip(left []lcfs.ServerID) [32]byte {
	h := sha256.New()
	for _, id := range left {
		h.Write(fields.AppendBytes(nil, id))
	}
	var buf [maxMessage]byte
	return hmacSHA256((*[32]byte)(&k), h.Sum(append(buf[:0], labelGossip...)))
}

// Page returns the key of the links that open the masters' dashboard.
func (k TicketKey) Page() [32]byte { return hmacSHA256((*[32]byte)(&k), []byte(labelPage)) }

// ServerKeys derives all keys that a chunkserver needs now: for the last two hours, this hour and
// the next. The leader sends them when a control stream begins, and at each new hour.
func (k TicketKey) ServerKeys(id lcfs.ServerID, now time.Time) []ServerKey {
	keys := make([]ServerKey, 0, keyHours)
	for h := Hour(now) - keyHoursBack; h <= Hour(now)+keyHoursAhead; h++ {
		keys = append(keys, k.Server(id, h))
	}
	return keys
}

// ServerKeys holds the hourly keys of one chunkserver, and verifies the tickets and capabilities
// for that server. ServerKeys is safe for concurrent use.
type ServerKeys struct {
	server lcfs.ServerID

	mu   sync.RWMutex
	keys [keyHours]ServerKey // by hour modulo keyHours; guarded by mu
	// ended sessions, each with the hour of the call of End; guarded by mu
	ended map[lcfs.SessionID]int64
}

// NewServerKeys returns a ServerKeys without keys, which refuses all credentials until Set.
func NewServerKeys(server lcfs.ServerID) *ServerKeys {
	return &ServerKeys{server: server, ended: map[lcfs.SessionID]int64{}}
}

// Set adds keys from the control stream and drops older ones.
func (s *ServerKeys) Set(keys ...ServerKey) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, k := range keys {
		if k.Hour >= 0 {
			s.keys[k.Hour%keyHours] = k
		}
	}
}

// End refuses the tickets of these sessions from now on; now is master time. It forgets a session
// once all keys that may have signed its tickets have expired.
func (s *ServerKeys) End(now time.Time, sessions ...lcfs.SessionID) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.ended, func(_ lcfs.SessionID, hour int64) bool { return hour+keyHours <= Hour(now) })
	for _, sid := range sessions {
		s.ended[sid] = Hour(now)
	}
}

// Ended reports whether t is the ticket of a session that was passed to End. It is always false for
// a chunkserver's ticket, so a client cannot end one by its choice of session id.
func (s *ServerKeys) Ended(t *Ticket) bool {
	s.mu.RLock()
	defer s.mu.RUnlock()
	_, ended := s.ended[t.Session]
	return ended && t.Role == lcfs.RoleClient
}

// find returns the key of an hour that is acceptable at now, which is master time.
func (s *ServerKeys) find(op string, hour int64, now time.Time) (ServerKey, error) {
	if h := Hour(now); hour < h-keyHoursBack || hour > h+keyHoursAhead {
		return ServerKey{}, lcfs.Errorf(op, lcfs.Unauthenticated, "signed in hour %d, now it is %d", hour, h)
	}
	s.mu.RLock()
	k := s.keys[hour%keyHours]
	s.mu.RUnlock()
	if k.Hour != hour || k.Key == ([32]byte{}) {
		return ServerKey{}, lcfs.Errorf(op, lcfs.Unauthenticated, "the key of hour %d has not come from the master",
			hour)
	}
	return k, nil
}
