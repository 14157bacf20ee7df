package mounts

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"

	"lcfs/master/internal/sessions"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// proposal is a command on its way through the log.
type proposal struct {
	id      uint64 // of the message that carried the command
	size    int    // bytes
	began   time.Time
	command *wire.Command
	commit  *meta.Commit        // nil unless the command is a commit
	access  *sessions.Access    // set for a commit that was proposed
	leased  bool                // the commit was refused because of other sessions' leases or turns
	scarce  bool                // see wire.Result.Scarce; set by lacksRoomFor
	wait    func() (any, error) // returns the result from consensus; call it once
}

const maxAside = 64 // most commands of one mount that run out of order at a time

// commandPipeline holds one mount's commands on their way through the log. Their results go out in
// the order in which the commands arrived.
type commandPipeline struct {
	t        *mountStream
	term     *term.Term
	proposed byteBudget // bytes of the commands under way
	many     byteBudget // number of the commands under way
	results  workQueue[*proposal]
	lost     atomic.Bool   // a command may have missed the log: later ones must not overtake it
	aside    chan struct{} // semaphore for commands that run out of order
}

func newCommandPipeline(t *mountStream) *commandPipeline {
	q := &commandPipeline{t: t, term: t.term, proposed: byteBudget{most: MaxKept},
		many: byteBudget{most: lcfs.MaxOutstanding}, aside: make(chan struct{}, maxAside)}
	q.results.run, q.results.work, q.results.done = t.term.Streams.Go, q.answerResults, t.ctx.Done()
	return q
}

// propose submits a command to the log; answerResults sends its result. Three commands need no
// fixed place in the order, and run in goroutines of their own because they may wait: an OpenChunk
// that names servers to avoid probes chunkservers, CreateProject may ask the other masters for
// their version, and SetProject recalls reservations. If the command was handed over, its sender
// runs rest, and so need not wait for another goroutine.
func (q *commandPipeline) propose(id uint64, c *wire.Command, handed bool) (rest func()) {
	p := &proposal{id: id, size: sizeInMemory(c), began: time.Now(), command: c}
	q.proposed.reserve(p.size)
	if len(c.GetOpenChunk().GetAvoid()) > 0 || c.GetCreateProject() != nil || c.GetSetProject() != nil {
		q.aside <- struct{}{}
		q.term.Streams.Go(func() {
			if c.GetCreateProject() != nil {
				q.submitCreation(p)
			} else {
				q.submit(p)
			}
			q.awaitAndSendResult(p)
			<-q.aside
		})
		return nil
	}
	q.many.reserve(1)
	q.submit(p)
	if !handed || q.term.Node.MayWaitForRoom() { // a signal must be able to end a wait for room
		q.results.add(p)
		return nil
	}
	work := q.results.addOrRunInCaller(p)
	if work == nil {
		return nil
	}
	q.term.Streams.Add(1) // the master must not stop while the sender uses its state
	return func() {
		defer q.term.Streams.Done()
		work()
	}
}

func (q *commandPipeline) submit(p *proposal) {
	entry, err := q.buildLogEntry(p)
	if err == nil && q.lost.Load() {
		err = lcfs.Errorf("propose", lcfs.Unknown, "the lead was lost while an earlier command was under way")
	}
	if err == nil && q.lacksRoomFor(p) && !q.wasApplied(p.command.Seq) {
		err = lcfs.Errorf("propose", lcfs.NoSpace, "the disk of the masters' state is full")
	}
	if err == nil && p.commit != nil {
		p.access = q.t.beginCommitAccess(p.commit, p.command)
		if p.access == nil && !q.wasApplied(p.command.Seq) {
			p.leased = true
			err = lcfs.Errorf("commit", lcfs.Conflict, "another mount may hold a lease on files or directories that the commit changes")
		}
	}
	switch {
	case err != nil:
		p.wait = func() (any, error) { return nil, err }
	case q.isStale(p):
		p.wait = func() (any, error) { return &state.Result{Kind: lcfs.Conflict}, nil }
	default:
		p.wait = q.term.Node.Submit(entry, p.mayUseReserve())
	}
}

// isStale reports whether the state would refuse a commit for an old version, so that the log need
// not sync it. Versions only grow, so a repetition is refused again. The chunks of a commit take
// effect despite such a refusal, and need the log.
func (q *commandPipeline) isStale(p *proposal) (yes bool) {
	if p.access == nil || !p.access.MayLoseRace() || len(p.commit.Chunks) > 0 {
		return false
	}
	q.t.all.view(func(v *state.View) {
		isReplaced := func(n meta.Inode) bool {
			stored, _ := v.Inode(n.Ino)
			return stored.V >= max(n.V, 1)
		}
		yes = slices.ContainsFunc(p.commit.Inodes, isReplaced) && !v.HasResult(q.t.sid, p.command.Seq)
	})
	return yes
}

// wasApplied reports whether the command has already been applied, which means that the mount
// missed the answer.
func (q *commandPipeline) wasApplied(seq uint64) (yes bool) {
	q.t.all.view(func(v *state.View) { yes = v.HasResult(q.t.sid, seq) })
	return yes
}

var errOnlyReads = lcfs.Errorf("change the volume", lcfs.NotPermitted, "this machine may only read")

// buildLogEntry checks a command and encodes its log entry.
func (q *commandPipeline) buildLogEntry(p *proposal) ([]byte, error) {
	c := p.command
	if c.GetEndSession() == nil && !q.t.mayWrite() {
		return nil, errOnlyReads
	}
	m := &state.SessionCommand{SID: q.t.sid, Seq: c.Seq, Acked: c.Acked, Hash: contentHash(c)}
	var err error
	switch b := c.Body.(type) {
	case *wire.Command_Commit:
		m.Body = &state.Commit{Rows: c.GetCommit(), After: c.After, FirstWrite: c.FirstWrite}
		if p.commit, err = q.checkCommit(b.Commit); err == nil {
			err = q.checkBorderCrossing(c.Seq, p.commit)
		}
	case *wire.Command_OpenChunk:
		// a repeated command needs no servers: it gets its first result, even if none is up now
		m.Body = &state.OpenChunk{}
		if !q.wasApplied(c.Seq) {
			m.Body, err = q.t.all.cfg.Chunks.OpenChunk(q.t.all.number, b.OpenChunk, &q.t.doubts)
		}
	case *wire.Command_CloseChunk:
		m.Body = &state.CloseChunk{Chunk: lcfs.ChunkID(b.CloseChunk.Chunk)}
		q.t.all.cfg.Chunks.ReportFailures(lcfs.ChunkID(b.CloseChunk.Chunk), b.CloseChunk.Suspects, &q.t.doubts)
	case *wire.Command_NewRange:
		m.Body = &state.NewRange{Count: b.NewRange.Inodes}
	case *wire.Command_PutKeyring:
		m.Body, err = q.t.checkNewKeyring(c.Seq, b.PutKeyring.Keyring)
	case *wire.Command_EndSession:
		m.Body = &state.EndSession{SID: q.t.sid}
	case *wire.Command_CreateProject:
		m.Body, err = q.t.buildCreateProject(c.Seq)
	case *wire.Command_SetProject:
		m.Body, err = q.t.buildSetProject(c.Seq, b.SetProject)
	case *wire.Command_DeleteProject:
		m.Body = &state.DeleteProject{ID: lcfs.ProjectID(b.DeleteProject.Project)}
		err = q.t.checkMayManageProject(c.Seq, &b.DeleteProject.Project)
	case *wire.Command_ReserveRoom:
		m.Body = buildReserveRoom(b.ReserveRoom)
	default:
		err = lcfs.Errorf("read command", lcfs.Unsupported, "%T is not known here", c.Body)
	}
	if err == nil && max(len(c.Held), len(c.Keep)) > lcfs.MaxCommandRows {
		err = lcfs.Errorf("read command", lcfs.Limit, "%d inodes held, %d kept", len(c.Held), len(c.Keep))
	}
	if err != nil {
		return nil, err
	}
	if len(c.Held) > 0 && p.commit != nil { // record the opens before the orphan can be found
		m.Held = inosFromWire(c.Held)
		q.t.all.mu.Lock()
		for i := range p.commit.Inodes {
			if n := &p.commit.Inodes[i]; slices.Contains(m.Held, n.Ino) {
				q.t.noteOpen(sessions.Opened{Ino: n.Ino, Dir: n.Home()})
			}
		}
		q.t.all.mu.Unlock()
	}
	return state.Encode(time.Now().UnixNano(), m)
}

// contentHash tells a repeated command from a different command with the same number.
func contentHash(c *wire.Command) [16]byte {
	h := sha256.New()
	var n [8]byte
	for _, ino := range c.Held {
		binary.BigEndian.PutUint64(n[:], ino)
		h.Write(n[:])
	}
	if b, ok := c.Body.(*wire.Command_Commit); ok {
		h.Write(b.Commit)
	} else {
		body, err := proto.MarshalOptions{Deterministic: true}.Marshal(&wire.Command{Body: c.Body})
		if err != nil {
			panic(err) // it was just unmarshalled
		}
		h.Write(body)
	}
	return [16]byte(h.Sum(nil))
}

// checkCommit parses a commit and verifies its receipts, for which the state has no key.
func (q *commandPipeline) checkCommit(rows []byte) (*meta.Commit, error) {
	c, err := meta.ParseCommit(rows)
	if err != nil {
		return nil, err
	}
	for i := range c.Chunks {
		k := &c.Chunks[i]
		if k.Synced == 0 {
			continue
		}
		var row state.Chunk
		var ok bool
		q.t.all.view(func(v *state.View) { row, ok = v.Chunk(k.Chunk) })
		if !ok {
			continue // the state will refuse the commit
		}
		for _, b := range k.Receipts {
			r, _, err := pki.ParseReceipt(b)
			if err == nil {
				err = q.term.Secrets().TicketKey(r.Hour).CheckReceipt(&r, q.t.sid, &row.Header, k.Chunk,
					int64(k.Synced), k.SyncedRoot)
			}
			if err != nil {
				return nil, lcfs.E("commit", lcfs.KindOf(err), err)
			}
		}
	}
	return c, nil
}

// answerResults sends the results of commands in order.
func (q *commandPipeline) answerResults(proposals []*proposal) {
	for _, p := range proposals {
		q.awaitAndSendResult(p)
		q.many.release(1)
	}
}

// awaitAndSendResult waits for the result of a command and sends it.
func (q *commandPipeline) awaitAndSendResult(p *proposal) {
	defer q.proposed.release(p.size)
	answer, err := p.wait()
	if fault := q.t.all.cfg.Fault.At("master.answer"); fault != nil {
		err = lcfs.E("answer", lcfs.Unknown, fault)
	}
	switch lcfs.KindOf(err) {
	case lcfs.Unavailable, lcfs.Unknown:
		q.lost.Store(err != nil)
	}
	if p.command.GetPutKeyring() != nil {
		// Send the keyring before anything sealed with a new key. A mount whose keyring was refused
		// tries again from the current one.
		q.t.all.applyNewKeyring()
		q.t.sendNewKeyring()
	}
	if err != nil {
		if p.access != nil {
			q.t.endAccess(p.access, false)
		}
		q.t.out.put(&wire.Down{Id: p.id, Kind: uint32(lcfs.KindOf(err)), Error: err.Error(),
			Body: &wire.Down_Result{Result: &wire.Result{Leased: p.leased}}})
		q.t.finishRequest()
		return
	}
	r, _ := answer.(*state.Result)
	if r == nil { // applied, but by a replay that gives no answers
		r = &state.Result{Kind: lcfs.Unknown}
	}
	if s := p.command.GetSetProject(); r.Kind == 0 && s.GetBytes()|s.GetFiles() != 0 {
		q.t.all.EnforceQuota(q.t.ctx, lcfs.ProjectID(s.Project))
	}
	if r.Kind == 0 && p.command.GetEndSession() != nil { // a program may ask for them right after the answer
		q.t.all.releaseLocks(q.t.sid)
	}
	q.t.sendAfterKeyring(q.buildResultMessage(p, r))
	if p.access != nil {
		q.t.endAccess(p.access, r.Kind == 0)
	}
	q.t.finishRequest()
	q.followUpResult(p, r)
	q.t.all.cfg.Metrics.Did(p.command, r.Kind, time.Since(p.began))
}

// buildResultMessage builds the message that tells the mount a result.
func (q *commandPipeline) buildResultMessage(p *proposal, r *state.Result) *wire.Down {
	d := &wire.Down{Id: p.id}
	result := &wire.Result{V: r.Index, First: uint64(r.First), Scarce: p.scarce}
	if err := r.Err(); err != nil {
		if r.Full != 0 {
			err = lcfs.Errorf("apply", r.Kind, "project %s is full", r.Full)
		}
		d.Kind, d.Error = uint32(r.Kind), err.Error()
		if r.Kind == lcfs.Unavailable { // final for this number, but Unavailable would make the mount retry
			d.Kind = uint32(lcfs.Busy)
		}
	}
	switch {
	case p.command.GetReserveRoom() != nil:
		if result.First, result.Reservation = 0, reservationReply(r); result.Reservation != nil {
			q.t.all.addProjectRules(result.Reservation, lcfs.ProjectID(p.command.GetReserveRoom().Project))
			d.Kind, d.Error = 0, ""
		}
	case r.Kind == 0 && p.commit != nil:
		result.Freed = inosToWire(r.Inodes)
		result.Contested = p.access != nil && p.access.MayLoseRace() && p.access.IsContested()
	case r.Kind == lcfs.Conflict && p.commit != nil:
		get := &wire.Get{}
		for i := range p.commit.Inodes {
			get.Inodes = append(get.Inodes, uint64(p.commit.Inodes[i].Ino))
		}
		result.Rows, _ = q.t.readRows(get, false)
	case r.Kind == lcfs.ChunkClosed:
		result.Rows, _ = q.t.readRows(&wire.Get{Chunks: []uint64{uint64(r.Chunk)}}, false)
	case r.Kind == 0 && p.command.GetOpenChunk() != nil:
		var chunks []state.Chunk
		q.t.all.view(func(v *state.View) {
			if c, ok := v.Chunk(r.Chunk); ok {
				chunks = append(chunks, c)
			}
		})
		for i := range chunks {
			q.t.all.cfg.Chunks.NoteOpened(&chunks[i])
		}
		result.Rows = &wire.Rows{Chunks: q.t.chunkRows(chunks, true)}
	}
	d.Body = &wire.Down_Result{Result: result}
	return d
}

// followUpResult performs the leader's follow-up work for an applied command.
func (q *commandPipeline) followUpResult(p *proposal, r *state.Result) {
	if r.Kind != 0 {
		if r.Kind == lcfs.Fenced {
			q.t.all.ForgetSession(q.t.sid)
		} else if p.commit != nil {
			q.t.all.recallRoomForCrossing(p.commit, r.Full)
		}
		return
	}
	switch p.command.Body.(type) {
	case *wire.Command_EndSession:
		q.t.all.noteDisconnect(q.t) // the mount ended the session itself and needs no notice
		q.t.all.ForgetSession(q.t.sid)
		q.t.out.end() // the result may still be in the queue
	case *wire.Command_CloseChunk:
		q.term.Wake()
	}
}
