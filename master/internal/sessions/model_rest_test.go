package sessions

import (
	"maps"
	"slices"
	"time"

	"lcfs/pkg/lcfs"
)

// This file has the rests of the model of model_test.go. The leader follows registerStream of
// package mounts.

// restState is the part of a node that rests need.
type restState struct {
	isResting  bool   // the mount's last hello says so
	isGreeting bool   // the mount waits for the welcome to that hello
	hellos     uint64 // the number of that hello

	hasSaidRest bool          // the last hello that the leader has handled says so
	welcomed    uint64        // the number of the last hello that the leader has welcomed
	log         []noteCommand // on their way into the log, in order
	hasNote     bool          // the log has a resting note
}

// noteCommand writes or removes a resting note.
type noteCommand struct {
	made  time.Time // zero for a removal
	hello uint64    // the number of the hello that waits for the command; 0 after a Sleep action
}

// restOrWake sometimes ends the mount's stream, and says a hello on a new one. A stream may break
// before its welcome, so the leader may still work on the last hello.
func (w *world) restOrWake(m *node) {
	if m.hasPendingWork() || w.rnd.IntN(25) != 0 {
		return
	}
	m.forgetLeases()
	m.up = slices.DeleteFunc(m.up, func(d message) bool { return d.kind == "returned" })
	m.hellos++
	hello := message{kind: []string{"rest", "wake"}[w.rnd.IntN(2)], number: m.hellos}
	for _, f := range m.files {
		if f.isOpen {
			hello.open = append(hello.open, f.ino)
		}
	}
	m.isResting, m.isGreeting = hello.kind == "rest", true
	m.up = append(m.up, hello)
}

// awaitWelcome takes the welcome, if it has come. A note must be in the log exactly while its mount
// rests: the next leader waits for all other mounts, and only for them.
func (w *world) awaitWelcome(m *node) {
	if m.welcomed != m.hellos {
		return
	}
	m.isGreeting = false
	switch {
	case m.isResting && !m.hasNote:
		w.failf("mount %d is welcomed to a rest, but the log has no note", m.sid[0])
	case !m.isResting && (m.hasNote || len(m.log) > 0):
		w.failf("mount %d is welcomed awake, but the log keeps its resting note", m.sid[0])
	}
}

func (w *world) handleHello(m *node, hello message) {
	w.now = w.now.Add(time.Nanosecond) // the table tells notes apart by their time
	if len(m.log) > 0 {
		w.counts.overlapped++
	}
	m.down, m.given, m.hasSaidRest = nil, m.got, hello.kind == "rest"
	var needsLog bool
	if m.hasSaidRest {
		needsLog = w.table.Rest(w.now, m.sid)
	} else {
		w.table.Hello(w.now, m.sid, 0)
		_, needsLog = w.table.BeginWake(m.sid)
		w.table.Claim(w.now, m.sid, nil)
	}
	w.table.Opens.Replace(m.sid, nil)
	w.noteOpen(m, hello.open)
	w.decideAfterReturn(m)
	switch {
	case !needsLog:
		m.welcomed = hello.number
	case m.hasSaidRest:
		w.writeNote(m, hello.number)
	default:
		m.log = append(m.log, noteCommand{hello: hello.number})
	}
}

// writeNote submits a note. All mounts send keep-alives here, so only a resting one may need it.
func (w *world) writeNote(m *node, hello uint64) {
	note, ok := w.table.BeginSleep(w.now, m.sid)
	if !ok || !note.Resting || len(note.Write) > 0 {
		w.failf("the note of mount %d is %+v, %v", m.sid[0], note, ok)
	}
	m.log = append(m.log, noteCommand{made: w.now, hello: hello})
}

// applyNote has the log take the session's next command.
func (w *world) applyNote(m *node) {
	c, s := m.log[0], w.table.sessions[m.sid]
	leases, recalled := len(s.leases), len(s.recalled)
	m.log, m.hasNote, m.welcomed = m.log[1:], !c.made.IsZero(), max(m.welcomed, c.hello)
	if m.hasNote {
		w.table.FinishSleep(c.made, m.sid, true)
	} else {
		w.table.FinishWake(m.sid)
	}
	if len(s.leases) < leases {
		w.counts.rested++
	}
	if len(s.recalled) < recalled {
		w.counts.restedOwing++
	}
	if m.hasSaidRest && len(m.log) == 0 && len(s.leases) > 0 {
		w.failf("mount %d has leases beside its resting note", m.sid[0])
	}
	w.decideAfterReturn(m)
}

// decideAfterReturn forgets the recalls that a hello or a note has completed, and lets the table
// decide.
func (w *world) decideAfterReturn(m *node) {
	maps.DeleteFunc(w.wanted, func(lease [2]uint64, _ time.Time) bool {
		_, isRecalled := w.table.sessions[m.sid].recalled[lcfs.Ino(lease[1])]
		return lease[0] == uint64(m.sid[0]) && !isRecalled
	})
	w.tell(w.table.Decide(w.now))
}
