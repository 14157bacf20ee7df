package session

import (
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"lcfs/internal/handover"
	"lcfs/pkg/fields"
	"lcfs/pkg/wire"
)

// The words of a handover.SessionOf. Its body has the session's id, the log position and the
// addresses of the masters.
const (
	recordSeq         = iota // calls.seq: the next process never reuses a number
	recordLease              // Session.lease
	recordTrust              // Session.trust
	recordZero               // masterClock.zero
	_                        // 1, for a process of 0.6
	recordIncarnation        // Session.incarnation
)

// recordForHandover replaces the record of the session. The record's log position may be one
// keep-alive behind. mu is held.
func (s *Session) recordForHandover() {
	if s.cfg.Shared == nil {
		return
	}
	position, _ := proto.Marshal(s.position) // the message has no field that can be invalid
	body := fields.AppendBytes(slices.Clone(s.sid[:]), position[:min(len(position), maxPosition)])
	addrs := s.masters.Addrs()
	for _, addr := range addrs[:min(len(addrs), maxAddrs)] {
		body = fields.AppendBytes(body, addr[:min(len(addr), maxAddr)])
	}
	s.record.Replace(s.cfg.Shared.Put(handover.SessionOf, body, s.seq, s.lease, uint64(s.trust), uint64(s.time.zero),
		1, uint64(s.incarnation.Load())))
}

// Limits for the parts of the record that the masters choose. Honest masters stay far below them.
const (
	maxPosition = 1 << 10 // bytes
	maxAddrs    = 64
	maxAddr     = 1 << 10 // bytes
)

// Inherit returns the session of the previous process, as a session whose stream has just broken.
// The caller resends that process's commands, restores all that Events reports, and calls Start.
func Inherit(cfg Config) (*Session, error) {
	record := cfg.Shared.Latest(handover.SessionOf)
	r := fields.Read(record.Body())
	var sid [16]byte
	r.Fixed(sid[:])
	position := &wire.LogPosition{}
	if b := r.Bytes(); len(b) == 0 || proto.Unmarshal(b, position) != nil {
		position = nil
	}
	cfg.Masters = slices.Clone(cfg.Masters)
	for !r.Failed() && !r.Done() {
		if addr := string(r.Bytes()); !slices.Contains(cfg.Masters, addr) {
			cfg.Masters = append(cfg.Masters, addr)
		}
	}
	if r.Failed() {
		return nil, errors.New("the record of the session is damaged")
	}
	s := newSession(cfg)
	s.record, s.sid, s.seq, s.lease = record, sid, record.Word(recordSeq), record.Word(recordLease)
	s.trust, s.time.zero = time.Duration(record.Word(recordTrust)), int64(record.Word(recordZero))
	s.position, s.welcome = position, &wire.Welcome{}
	s.incarnation.Store(uint32(record.Word(recordIncarnation)))
	s.maybeWelcomed = true
	if position != nil {
		s.welcomed = s.sid
	}
	s.lockFiles.inherit(s.sid)
	return s, nil
}

// Resend queues a command of the previous process under its own number. Call it in the order of the
// numbers, and before any other command is submitted. done is as for Submit.
func (s *Session) Resend(cmd *wire.Command, done func(*wire.Result, error)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.enqueue(cmd, done)
}
