package admin

import (
	"context"
	"errors"
	"io"
	"time"

	"lcfs/internal/election"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	holdTimeout  = 6 * time.Second // for the leader's answer, and for this master to apply its command
	appliedEvery = 10 * time.Millisecond
)

// BeginBackup has the masters hold the chunks of a backup that a master is about to write.
func (s *Service) BeginBackup(ctx context.Context, r *wire.BeginBackupRequest) (*wire.BeginBackupReply, error) {
	return askLeader(ctx, s, wire.AdminClient.BeginBackup, r, func(l *Leader) (*wire.BeginBackupReply, error) {
		result, err := l.Term.Propose(&state.BeginBackup{Master: lcfs.ServerID(state.CleanText(r.Master)),
			Automatic: r.Automatic})
		if err != nil {
			return nil, err
		}
		return &wire.BeginBackupReply{Number: result.Index}, nil
	})
}

// EndBackup tells the masters whether a backup is saved. They hold its chunks only if it is, and
// then let go of those of the earlier backup.
func (s *Service) EndBackup(ctx context.Context, r *wire.EndBackupRequest) (*wire.EndBackupReply, error) {
	return askLeader(ctx, s, wire.AdminClient.EndBackup, r, func(l *Leader) (*wire.EndBackupReply, error) {
		_, err := l.Term.Propose(&state.EndBackup{Number: r.Number, Saved: r.Saved})
		l.Replicas.BackupsChanged()
		return &wire.EndBackupReply{}, err
	})
}

// beginHold begins the hold of a backup, and waits until this master's state has the hold: an
// earlier state might name chunks that are gone. It returns the backup's number.
func (s *Service) beginHold(ctx context.Context, automatic bool) (number uint64, err error) {
	ctx, cancel := wait.WithTimeout(ctx, holdTimeout)
	defer cancel()
	q := &wire.BeginBackupRequest{Master: string(s.Self.ID), Automatic: automatic}
	// The hold of an attempt without an answer ends with its time.
	err = election.RepeatCall(ctx, func() error {
		r, err := s.BeginBackup(ctx, q)
		number = r.GetNumber()
		return wire.FromStatus(err)
	}, lcfs.Busy) // a new cluster builds its indexes
	if err != nil {
		return 0, err
	}
	if err := s.awaitApplied(ctx, number); err != nil {
		_ = s.endHold(ctx, number, false) // otherwise the hold ends with its time
		return 0, err
	}
	return number, nil
}

// errLags is the cause of awaitApplied's error.
var errLags = errors.New("lags behind the leader")

// awaitApplied waits until this master's state has an entry of the log. Kind Unavailable.
func (s *Service) awaitApplied(ctx context.Context, index uint64) error {
	for s.Self.State.AppliedIndex() < index {
		if wait.Sleep(ctx, appliedEvery) != nil {
			return lcfs.Errorf("begin backup", lcfs.Unavailable, "%s %w", s.Self.ID, errLags).
				WithRemedy("repeat this in a minute, or run it on another master")
		}
	}
	return nil
}

// endHold is EndBackup, also after ctx has ended. It does nothing for the number 0.
func (s *Service) endHold(ctx context.Context, number uint64, saved bool) error {
	if number == 0 {
		return nil
	}
	limit := holdTimeout
	if ctx.Err() != nil { // the master may be stopping
		limit = time.Second
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), limit)
	defer cancel()
	_, err := s.EndBackup(ctx, &wire.EndBackupRequest{Number: number, Saved: saved})
	return wire.FromStatus(err)
}

// SaveAutomatic writes an automatic backup through store; see backups.Writer. Without a leader it
// writes none, as the state may be old.
func (s *Service) SaveAutomatic(ctx context.Context, store func(write func(io.Writer) error) error) error {
	number, err := s.beginHold(ctx, true)
	if err != nil {
		return err
	}
	err = store(func(w io.Writer) error { return WriteBackup(s.Self, w) })
	if ended := s.endHold(ctx, number, err == nil); err == nil {
		return ended
	}
	return err
}
