package admin

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"

	"lcfs/internal/election"
	"lcfs/master/internal/report"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	opOffsite   = "make offsite copy"
	renewEvery  = 20 * time.Second
	renewWithin = state.OffsiteLease / 2
	// A run waits so long for the lock, because the previous run may have ended just now.
	lockPatience = 3 * time.Second
	lockEvery    = 100 * time.Millisecond
	// flushTimeout is enough for a flush of all mounts, also if some do not answer.
	flushTimeout = 45 * time.Second
)

// IdentifyCluster returns the ids of the cluster and its volume. A master that has just joined does
// not have them yet, and asks the leader.
func (s *Service) IdentifyCluster(ctx context.Context,
	r *wire.IdentifyClusterRequest) (*wire.IdentifyClusterReply, error) {
	k, err := readKeyring(s.Self)
	if err != nil {
		return askLeader(ctx, s, wire.AdminClient.IdentifyCluster, r,
			func(*Leader) (*wire.IdentifyClusterReply, error) { return nil, err })
	}
	var cluster state.Cluster
	s.Self.State.View(func(v *state.View) { cluster, _ = v.Cluster() })
	volume := k.VID()
	return &wire.IdentifyClusterReply{Cluster: cluster.CID[:], Volume: volume[:]}, nil
}

// refuseRemote keeps a call to the control socket, whose user can read this master's files anyway.
func (s *Service) refuseRemote() error {
	if s.Local {
		return nil
	}
	return wire.ToStatus(lcfs.Errorf(opOffsite, lcfs.AccessDenied, "only the control socket has this call"))
}

// LockOffsite takes the cluster's lock for offsite runs, and renews it until the stream ends.
func (s *Service) LockOffsite(_ *wire.LockOffsiteRequest, stream grpc.ServerStreamingServer[wire.OffsiteLock]) error {
	if err := s.refuseRemote(); err != nil {
		return err
	}
	ctx := stream.Context()
	run, err := s.beginOffsiteRun(ctx)
	for began := time.Now(); lcfs.KindOf(err) == lcfs.Busy && time.Since(began) < lockPatience &&
		wait.Sleep(ctx, lockEvery) == nil; {
		run, err = s.beginOffsiteRun(ctx)
	}
	if err != nil {
		return wire.ToStatus(err)
	}
	defer s.hasOffsiteRun.Store(false)
	lock, err := s.describeLock(ctx, run)
	if err == nil {
		err = stream.Send(lock)
	}
	for err == nil && wait.Sleep(ctx, renewEvery) == nil {
		_, err = s.holdPatiently(ctx, &wire.HoldOffsiteRequest{Run: run}, renewWithin)
	}
	_ = s.endHold(ctx, run, false) // otherwise the lock ends with its lease
	return wire.ToStatus(err)
}

// describeLock adds the offsite.Memory to the number of a run. Two restores of one backup give
// incarnations with the same number, but with different first terms.
func (s *Service) describeLock(ctx context.Context, run uint64) (*wire.OffsiteLock, error) {
	ctx, cancel := context.WithTimeout(ctx, renewWithin)
	defer cancel()
	if err := s.awaitApplied(ctx, run); err != nil {
		return nil, err
	}
	lock := &wire.OffsiteLock{Run: run, Remembers: true}
	s.Self.State.View(func(v *state.View) {
		if cluster, _ := v.Cluster(); v.IncarnationTerm() != 0 {
			lock.Incarnation = uint64(cluster.Incarnation)<<48 | v.IncarnationTerm()
		}
		lock.KnownUntil = report.FindOwnCopiesUntil(v)
		for name := range v.Options(state.OwnCopyPrefix) {
			id, _ := strconv.ParseUint(strings.TrimPrefix(name, state.OwnCopyPrefix), 16, 64) // see storeOwnCopies
			lock.KnownCopies = append(lock.KnownCopies, id)
		}
	})
	return lock, nil
}

// beginOffsiteRun sets hasOffsiteRun if it succeeds.
func (s *Service) beginOffsiteRun(ctx context.Context) (run uint64, err error) {
	if s.hasOffsiteRun.Swap(true) {
		return 0, lcfs.Errorf(opOffsite, lcfs.Busy, "another run is under way on %s", s.Self.ID)
	}
	run, err = s.holdPatiently(ctx, &wire.HoldOffsiteRequest{Master: string(s.Self.ID)}, 2*holdTimeout)
	s.hasOffsiteRun.Store(err == nil)
	return run, err
}

// holdPatiently repeats HoldOffsite while the masters elect a leader. That is harmless: a new run
// replaces an earlier one of its master.
func (s *Service) holdPatiently(ctx context.Context, q *wire.HoldOffsiteRequest,
	patience time.Duration) (index uint64, err error) {
	timeout := holdTimeout
	if q.Flush {
		timeout = flushTimeout
	}
	ctx, cancel := wait.WithTimeout(ctx, patience)
	defer cancel()
	err = election.RepeatCall(ctx, func() error {
		// The caller must learn the number of a run that has begun, to end it.
		attempt, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
		defer cancel()
		r, err := s.HoldOffsite(attempt, q)
		index = r.GetIndex()
		return wire.FromStatus(err)
	})
	return index, err
}

// HoldOffsite proposes a state.HoldOffsite.
func (s *Service) HoldOffsite(ctx context.Context, q *wire.HoldOffsiteRequest) (*wire.HoldOffsiteReply, error) {
	return askLeader(ctx, s, wire.AdminClient.HoldOffsite, q, func(l *Leader) (*wire.HoldOffsiteReply, error) {
		if q.Flush {
			l.Snapshots.Flush(ctx, state.AllVolumes) // a silent mount must not prevent the copy
			l.closeOpenChunks()
		}
		result, err := l.Term.Propose(&state.HoldOffsite{Number: q.Run,
			Master: lcfs.ServerID(state.CleanText(q.Master)),
			Below:  lcfs.ChunkID(q.Below)})
		if err == nil {
			err = cmp.Or(l.storeOwnCopies(q.Remember, "1"), l.storeOwnCopies(q.Forget, ""))
		}
		if err != nil {
			return nil, err
		}
		return &wire.HoldOffsiteReply{Index: result.Index, Remembers: true}, nil
	})
}

func (l *Leader) storeOwnCopies(ids []uint64, value string) (err error) {
	var waits []func() error
	for _, id := range ids {
		name := fmt.Sprintf("%s%016x", state.OwnCopyPrefix, id)
		waits = append(waits, l.Term.Submit(&state.SetOption{Name: name, Value: value}))
	}
	for _, wait := range waits {
		err = cmp.Or(err, wait())
	}
	return err
}

// closeOpenChunks makes the roots of the written chunks final. If a chunk grew after a copy, the
// next run would send it again, and the copy could not mend it.
func (l *Leader) closeOpenChunks() {
	for last, more := (state.Chunk{}), true; more && !l.Term.Over(); {
		var page []state.Chunk
		l.Term.View(func(v *state.View) { page = v.OpenChunks(last.Session, last.ID, term.PageSize) })
		more = len(page) == term.PageSize
		var waits []func() error
		for _, last = range page {
			if last.IsUsed() {
				waits = append(waits, l.Term.Submit(&state.CloseChunk{Chunk: last.ID}))
			}
		}
		for _, wait := range waits {
			_ = wait() // a copy can have open chunks, too
		}
	}
	l.Term.Wake()
}

// ScanState has the masters hold all chunks, and then streams this master's state.
func (s *Service) ScanState(q *wire.ScanStateRequest, stream grpc.ServerStreamingServer[wire.StatePart]) error {
	if err := s.refuseRemote(); err != nil {
		return err
	}
	return wire.ToStatus(s.scanState(stream.Context(), q.Run, stream.Send))
}

func (s *Service) scanState(ctx context.Context, run uint64, send func(*wire.StatePart) error) error {
	index, err := s.holdPatiently(ctx, &wire.HoldOffsiteRequest{Run: run, Below: math.MaxUint64, Flush: true},
		renewWithin)
	if err != nil {
		return err
	}
	applying, cancel := context.WithTimeout(ctx, renewWithin)
	defer cancel()
	if err := s.awaitApplied(applying, index); err != nil {
		return err
	}
	snapshot, err := s.Self.CaptureState(ctx)
	if err != nil {
		return err
	}
	defer snapshot.Release()
	var next lcfs.ChunkID
	s.Self.State.View(func(v *state.View) { next = v.NextChunk() })
	if _, err := s.holdPatiently(ctx, &wire.HoldOffsiteRequest{Run: run, Below: uint64(next)},
		renewWithin); err != nil {
		return err
	}
	k, err := readKeyring(s.Self)
	if err != nil {
		return err
	}
	if err := send(&wire.StatePart{MastersKey: s.Self.Dir.Key[:], Keyring: k.Bytes()}); err != nil {
		return err
	}
	return state.EachSegment(snapshot, func(rows []byte, chunks []state.Chunk) error {
		return send(&wire.StatePart{Rows: rows, Chunks: describeUsedChunks(chunks, true)})
	})
}

func describeUsedChunks(chunks []state.Chunk, withOpen bool) (rows []*wire.ChunkRow) {
	for i := range chunks {
		if c := &chunks[i]; c.IsUsed() && (withOpen || c.State == state.ChunkClosed) {
			rows = append(rows, &wire.ChunkRow{Id: uint64(c.ID), Length: c.Length, Root: c.Root[:]})
		}
	}
	return rows
}

// ListChunks returns a page of the closed chunks that are in use, from this master's state.
func (s *Service) ListChunks(_ context.Context, q *wire.ListChunksRequest) (*wire.ListChunksReply, error) {
	var page []state.Chunk
	s.Self.State.View(func(v *state.View) { page = v.Chunks(lcfs.ChunkID(q.After), term.PageSize) })
	reply := &wire.ListChunksReply{Chunks: describeUsedChunks(page, false)}
	if len(page) == term.PageSize {
		reply.Next = uint64(page[len(page)-1].ID)
	}
	return reply, nil
}

// LocateChunk lets the operator read the ciphertext of a chunk.
func (s *Service) LocateChunk(ctx context.Context, q *wire.LocateChunkRequest) (*wire.LocateChunkReply, error) {
	return askLeader(ctx, s, wire.AdminClient.LocateChunk, q, func(l *Leader) (*wire.LocateChunkReply, error) {
		return l.Servers.LocateChunk(lcfs.ChunkID(q.Chunk))
	})
}
