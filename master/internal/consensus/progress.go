package consensus

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"math"
	"net"
	"os"

	"lcfs/master/internal/consensus/logstore"
	"lcfs/pkg/lcfs"
)

// historyMark tells one history from another, by a log entry and by the Machine's checksum after
// that entry. The term and the sum are 0 if they are no longer known.
type historyMark struct {
	logstore.EntryID
	sum uint64
}

// progress is a master's report to a peer about how far it is.
type progress struct {
	rejoining uint64 // 1 if the master has just started and does not take part yet
	term      uint64 // the greatest term that it knows
	last      logstore.EntryID
	// the newest entry that the master has applied, or that the peer has acknowledged to it as
	// leader
	committed logstore.EntryID
	// A question has the state as of any entry. The answer has it as of the same entry, or as of
	// the last applied entry if that is earlier.
	state historyMark
}

const progressSize = 9 * 8

func (p *progress) fields() [9]*uint64 {
	return [...]*uint64{&p.rejoining, &p.term, &p.last.Term, &p.last.Index, &p.committed.Term, &p.committed.Index,
		&p.state.Term, &p.state.Index, &p.state.sum}
}

func (p *progress) encode() (b []byte) {
	for _, f := range p.fields() {
		b = binary.BigEndian.AppendUint64(b, *f)
	}
	return b
}

func readProgress(r io.Reader) (p progress, err error) {
	var b [progressSize]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return progress{}, err
	}
	for i, f := range p.fields() {
		*f = binary.BigEndian.Uint64(b[8*i:])
	}
	return p, nil
}

// exchangeProgress tells a peer how far this master is, and returns how far the peer is. After the
// greeting come the length of this master's name (1 byte), the name and the progress; the answer is
// the peer's progress. An older version closes the connection each time, and its progress counts as
// empty. A peer whose process ends closes it only once, so exchangeProgress tries twice.
func (s *streamLayer) exchangeProgress(ctx context.Context, peer string, mine progress) (theirs progress, err error) {
	for range 2 {
		if theirs, err = s.exchangeProgressOnce(ctx, peer, mine); err != nil || theirs != (progress{}) {
			break
		}
	}
	return theirs, err
}

func (s *streamLayer) exchangeProgressOnce(ctx context.Context, peer string, mine progress) (progress, error) {
	c, err := s.dialAndGreet(ctx, peer, wantProgress)
	if err != nil {
		return progress{}, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	// an error shows in the read
	_, _ = c.Write(append(append([]byte{byte(len(s.self))}, s.self...), mine.encode()...))
	theirs, err := readProgress(c)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) && s.ctx.Err() == nil {
		return progress{}, nil
	}
	return theirs, err
}

// serveProgress answers exchangeProgress.
func (s *streamLayer) serveProgress(c net.Conn) error {
	p := make([]byte, 256)
	if _, err := io.ReadFull(c, p[:1]); err != nil {
		return err
	}
	name := p[1:][:p[0]]
	if _, err := io.ReadFull(c, name); err != nil {
		return err
	}
	theirs, err := readProgress(c)
	if err != nil {
		return err
	}
	mine, err := s.answerProgress(string(name), theirs)
	if err != nil {
		<-s.done // keep the connection open, or the peer would take this master for an older version
		return err
	}
	_, err = c.Write(mine.encode())
	return err
}

// answerProgress records a peer's progress and returns this node's.
func (n *Node) answerProgress(peer string, theirs progress) (progress, error) {
	select {
	case <-n.started:
	case <-n.ctx.Done():
		return progress{}, lcfs.E("answer a master", lcfs.Interrupted, n.ctx.Err())
	}
	n.rejoin.recordReport(peer, theirs)
	mine, err := n.progressFor(peer)
	mine.state = n.comparer.markAt(theirs.state.Index)
	if err == nil && theirs.rejoining != 0 && theirs.last.Less(n.transport.lastAcknowledged(peer, mine.term)) {
		n.cfg.Log.Error("a master has come back without changes that it had acknowledged: its directory is an "+
			"old copy, or its disk loses what was synced; it gets them again", "server", peer,
			"last", theirs.last.Index, "acknowledged", n.transport.lastAcknowledged(peer, mine.term).Index)
	}
	return mine, err
}

// progressFor returns this node's progress for a peer. A node that has parted from the majority
// reports no entries, as no master should wait for them.
func (n *Node) progressFor(peer string) (p progress, err error) {
	if p.term, err = n.vote.GetUint64([]byte("CurrentTerm")); err != nil {
		return p, err
	}
	if p.state = n.comparer.markAt(math.MaxUint64); n.Standing() == Parted {
		return p, nil
	}
	if p.last, err = n.log.LastID(); err != nil {
		return p, err
	}
	if p.committed, err = n.log.IDAt(n.applier.applied.Load()); err != nil {
		return p, err
	}
	p.committed = logstore.Newest(p.committed, n.transport.lastAcknowledged(peer, p.term))
	return p, nil
}
