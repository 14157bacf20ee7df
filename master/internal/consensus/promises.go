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

// mark tells one history from another, by a log entry and by the Machine's checksum after that
// entry. The term and the sum are 0 if they are no longer known.
type mark struct {
	logstore.EntryID
	sum uint64
}

// promises is a master's report to a peer about its own progress.
type promises struct {
	arriving uint64 // 1 if the master has just started and does not take part yet
	term     uint64 // the greatest term that it knows
	last     logstore.EntryID
	// the newest entry that the master has applied, or that the peer has acknowledged to it as
	// leader
	committed logstore.EntryID
	// A question has the state as of any entry. The answer has it as of the same entry, or as of
	// the last applied entry if that is earlier.
	state mark
}

const promisesSize = 9 * 8

func (p *promises) fields() [9]*uint64 {
	return [...]*uint64{&p.arriving, &p.term, &p.last.Term, &p.last.Index, &p.committed.Term, &p.committed.Index,
		&p.state.Term, &p.state.Index, &p.state.sum}
}

func (p *promises) encode() (b []byte) {
	for _, f := range p.fields() {
		b = binary.BigEndian.AppendUint64(b, *f)
	}
	return b
}

func readPromises(r io.Reader) (p promises, err error) {
	var b [promisesSize]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return promises{}, err
	}
	for i, f := range p.fields() {
		*f = binary.BigEndian.Uint64(b[8*i:])
	}
	return p, nil
}

// exchange tells a peer how far this master is, and returns how far the peer is. After the greeting
// come the length of this master's name (1 byte), the name and the promises; the answer is the
// peer's promises. An older version closes the connection each time, and its promises count as
// empty. A peer whose process ends closes it only once, so exchange tries twice.
func (s *streams) exchange(ctx context.Context, peer string, mine promises) (theirs promises, err error) {
	for range 2 {
		if theirs, err = s.exchangeOnce(ctx, peer, mine); err != nil || theirs != (promises{}) {
			break
		}
	}
	return theirs, err
}

func (s *streams) exchangeOnce(ctx context.Context, peer string, mine promises) (promises, error) {
	c, err := s.greet(ctx, peer, wantPromises)
	if err != nil {
		return promises{}, err
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.Close() })()
	// an error shows in the read
	_, _ = c.Write(append(append([]byte{byte(len(s.self))}, s.self...), mine.encode()...))
	theirs, err := readPromises(c)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) && s.ctx.Err() == nil {
		return promises{}, nil
	}
	return theirs, err
}

// tell answers exchange.
func (s *streams) tell(c net.Conn) error {
	p := make([]byte, 256)
	if _, err := io.ReadFull(c, p[:1]); err != nil {
		return err
	}
	name := p[1:][:p[0]]
	if _, err := io.ReadFull(c, name); err != nil {
		return err
	}
	theirs, err := readPromises(c)
	if err != nil {
		return err
	}
	mine, err := s.promised(string(name), theirs)
	if err != nil {
		<-s.done // keep the connection open, or the peer would take this master for an older version
		return err
	}
	_, err = c.Write(mine.encode())
	return err
}

// answerPromises records a peer's promises and returns this node's.
func (n *Node) answerPromises(peer string, theirs promises) (promises, error) {
	select {
	case <-n.started:
	case <-n.ctx.Done():
		return promises{}, lcfs.E("answer a master", lcfs.Interrupted, n.ctx.Err())
	}
	n.arrival.hear(peer, theirs)
	mine, err := n.makePromises(peer)
	mine.state = n.states.mark(theirs.state.Index)
	if err == nil && theirs.arriving != 0 && theirs.last.Less(n.transport.acknowledged(peer, mine.term)) {
		n.cfg.Log.Error("a master has come back without changes that it had acknowledged: its directory is an "+
			"old copy, or its disk loses what was synced; it gets them again", "server", peer,
			"last", theirs.last.Index, "acknowledged", n.transport.acknowledged(peer, mine.term).Index)
	}
	return mine, err
}

// makePromises returns this node's promises for a peer. A node that has parted from the majority
// reports no entries, as no master should wait for them.
func (n *Node) makePromises(peer string) (p promises, err error) {
	if p.term, err = n.vote.GetUint64([]byte("CurrentTerm")); err != nil {
		return p, err
	}
	if p.state = n.states.mark(math.MaxUint64); n.Standing() == Parted {
		return p, nil
	}
	if p.last, err = n.log.LastID(); err != nil {
		return p, err
	}
	if p.committed, err = n.log.IDAt(n.applier.applied.Load()); err != nil {
		return p, err
	}
	p.committed = logstore.Newest(p.committed, n.transport.acknowledged(peer, p.term))
	return p, nil
}
