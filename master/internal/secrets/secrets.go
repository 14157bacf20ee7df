package secrets

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"encoding/binary"
	"slices"
	"time"

	"golang.org/x/crypto/chacha20poly1305"

	"lcfs/master/internal/state"
	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

// Key seals the secrets in the state. Each master keeps it in a file, and it is in backups, which
// only the volume's owner can open. It is never in the log or the state.
type Key [chacha20poly1305.KeySize]byte

const (
	labelSecrets = "lcfs/v1/masters-secrets"
	// for a cluster with its first authority; masters of all releases can read it
	secretsVersion  = 1
	replacedVersion = 2 // also holds Former
	gossipKeySize   = 32
)

// NewKey returns a new random key.
func NewKey() (k Key) { rand.Read(k[:]); return }

// Secrets holds the authority and the keys that all masters of a cluster share.
type Secrets struct {
	CA      *pki.CA
	tickets pki.TicketKey
	gossip  [gossipKeySize]byte
	Former  *Former // nil if the authority was never replaced
	sealed  []byte  // as stored in the state
}

// Former holds the parts of the previous secrets that are still valid after the authority was
// replaced.
type Former struct {
	tickets pki.TicketKey // for the hours before From
	// From is the first hour of the new ticket key. Chunkservers had no key for that hour yet when
	// the new key was made.
	From  int64
	CA    *x509.Certificate // nil once none of its certificates is valid any more
	Known map[[32]byte]bool // its certificates that are still valid; see pki.Before
}

// Replacing reports whether members still have to get certificates from the new authority.
func (s *Secrets) Replacing() bool { return s.Former != nil && s.Former.CA != nil }

// Succeed returns new secrets, of which a thief of s knows none. Of the old authority's
// certificates only those in known stay valid, until WithoutFormer.
func (s *Secrets) Succeed(known map[[32]byte]bool, now time.Time) (*Secrets, error) {
	next, err := New(s.CA.CID())
	if err != nil {
		return nil, err
	}
	if next.CA, err = s.CA.Successor(); err != nil {
		return nil, err
	}
	next.Former = &Former{tickets: s.TicketKey(pki.Hour(now)), From: pki.Hour(now) + 2, CA: s.CA.Cert(), Known: known}
	return next, nil
}

// WithoutFormer returns a copy of s that accepts no certificate of the former authority.
func (s *Secrets) WithoutFormer() *Secrets {
	next := *s
	next.Former = &Former{tickets: s.Former.tickets, From: s.Former.From}
	return &next
}

// Sealed returns s as stored in the state, or nil if s was not read from there.
func (s *Secrets) Sealed() []byte { return s.sealed }

// LeaderProof returns the proof with which a chunkserver shows a later leader that it has obeyed
// the leader of a term.
func (s *Secrets) LeaderProof(incarnation uint32, term uint64) [16]byte {
	return s.tickets.Leader(incarnation, term)
}

// PositionProof returns the proof that shows a later leader that the masters have applied a
// command.
func (s *Secrets) PositionProof(incarnation uint32, index uint64, time int64) [16]byte {
	return s.tickets.Position(incarnation, index, time)
}

// SuccessionProof returns the proof that shows earlier masters that a restore has replaced them.
func (s *Secrets) SuccessionProof(restored int64) [16]byte { return s.tickets.Succession(restored) }

// TicketKey returns the data plane's key for an hour.
func (s *Secrets) TicketKey(hour int64) pki.TicketKey {
	if s.Former != nil && hour < s.Former.From {
		return s.Former.tickets
	}
	return s.tickets
}

// ServerKeys returns the keys that a chunkserver needs now.
func (s *Secrets) ServerKeys(id lcfs.ServerID, now time.Time) []pki.ServerKey {
	keys := s.tickets.ServerKeys(id, now)
	for i := range keys {
		key := s.TicketKey(keys[i].Hour)
		keys[i] = key.Server(id, keys[i].Hour)
	}
	return keys
}

// GossipKey returns the gossip key for a member, or nil if the member has left. The key is derived
// from the list of servers that have left, so each departure changes it. A departed server never
// gets the new key; only a departed master, which had all secrets, can compute it. The masters thus
// need no command to agree on the key, at which an older master would stop. Until a server leaves,
// the key is the original one, the only one that earlier releases know.
func (s *Secrets) GossipKey(servers []state.Server, of lcfs.ServerID) []byte {
	var left []lcfs.ServerID
	for i := range servers {
		if servers[i].State == state.ServerLeft {
			left = append(left, servers[i].ID)
		}
	}
	switch {
	case slices.Contains(left, of):
		return nil
	case len(left) == 0:
		return s.gossip[:]
	}
	key := s.tickets.Gossip(left)
	return key[:]
}

// PageKey returns the key that signs the links to the masters' dashboard.
func (s *Secrets) PageKey() [32]byte { return s.tickets.Page() }

// New returns the secrets of a new cluster.
func New(cid lcfs.ClusterID) (*Secrets, error) {
	ca, err := pki.NewCA(cid)
	if err != nil {
		return nil, err
	}
	s := &Secrets{CA: ca, tickets: pki.NewTicketKey()}
	rand.Read(s.gossip[:])
	return s, nil
}

// Seal encrypts s under key. The result is version ‖ 24-byte nonce ‖ XChaCha20-Poly1305 of (ticket
// key ‖ gossip key ‖ Former, only in version 2 ‖ CA).
func (s *Secrets) Seal(key Key) []byte {
	aead, err := chacha20poly1305.NewX(key[:])
	if err != nil {
		panic(err) // the type fixes the key's length
	}
	out := make([]byte, 1+aead.NonceSize(), 1024)
	out[0] = secretsVersion
	rand.Read(out[1:])
	plain := append(append([]byte(nil), s.tickets[:]...), s.gossip[:]...)
	if s.Former != nil {
		out[0] = replacedVersion
		plain = s.Former.append(plain)
	}
	return aead.Seal(out, out[1:], append(plain, s.CA.Marshal()...), []byte(labelSecrets))
}

func (f *Former) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(append(b, f.tickets[:]...), uint32(f.From))
	var ca []byte
	if f.CA != nil {
		ca = f.CA.Raw
	}
	b = append(binary.BigEndian.AppendUint32(b, uint32(len(ca))), ca...)
	b = binary.BigEndian.AppendUint32(b, uint32(len(f.Known)))
	for fingerprint := range f.Known {
		b = append(b, fingerprint[:]...)
	}
	return b
}

// parseFormer reads a Former from the front of b, as append wrote it, and returns the rest.
func parseFormer(b []byte) (f *Former, rest []byte, err error) {
	const op = "read the masters' secrets"
	in := fields.Read(b)
	f = &Former{Known: map[[32]byte]bool{}}
	in.Fixed(f.tickets[:])
	f.From = int64(in.U32())
	if ca := in.Take(in.Count(1)); len(ca) > 0 {
		if f.CA, err = x509.ParseCertificate(ca); err != nil {
			return nil, nil, lcfs.E(op, lcfs.Corrupt, err)
		}
	}
	for range in.Count(32) {
		f.Known[[32]byte(in.Take(32))] = true
	}
	if in.Failed() {
		return nil, nil, lcfs.Errorf(op, lcfs.Corrupt, "%d bytes are too few", len(b))
	}
	return f, in.Rest(), nil
}

// Open decrypts the result of Seal. Kind Unauthenticated if it was sealed under another key.
func Open(key Key, sealed []byte) (*Secrets, error) {
	const op = "open the masters' secrets"
	aead, err := chacha20poly1305.NewX(key[:])
	if err != nil {
		panic(err)
	}
	if len(sealed) < 1+aead.NonceSize() {
		return nil, lcfs.Errorf(op, lcfs.Corrupt, "%d bytes", len(sealed))
	}
	if sealed[0] != secretsVersion && sealed[0] != replacedVersion {
		return nil, lcfs.Errorf(op, lcfs.VersionMismatch, "format %d, this lcfs knows %d", sealed[0], replacedVersion)
	}
	nonce, box := sealed[1:1+aead.NonceSize()], sealed[1+aead.NonceSize():]
	plain, err := aead.Open(nil, nonce, box, []byte(labelSecrets))
	if err != nil {
		return nil, lcfs.Errorf(op, lcfs.Unauthenticated, "masters.key is not the key of this cluster's masters")
	}
	s := &Secrets{sealed: bytes.Clone(sealed)}
	if len(plain) < len(s.tickets)+len(s.gossip) {
		return nil, lcfs.Errorf(op, lcfs.Corrupt, "%d bytes", len(plain))
	}
	plain = plain[copy(s.tickets[:], plain):]
	plain = plain[copy(s.gossip[:], plain):]
	if sealed[0] == replacedVersion {
		if s.Former, plain, err = parseFormer(plain); err != nil {
			return nil, err
		}
	}
	if s.CA, err = pki.ParseCA(plain); err != nil {
		return nil, err
	}
	return s, nil
}
