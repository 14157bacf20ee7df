package admin

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"lcfs/internal/status"
	"lcfs/master/internal/access"
	"lcfs/master/internal/chunkservers"
	"lcfs/master/internal/events"
	"lcfs/master/internal/local"
	"lcfs/master/internal/mounts"
	"lcfs/master/internal/replicas"
	"lcfs/master/internal/report"
	"lcfs/master/internal/snapshots"
	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// Service implements wire.AdminServer. It checks no rights: its interceptors do. It is safe for
// concurrent use once its fields are set.
type Service struct {
	wire.UnimplementedAdminServer
	Self      *local.Master
	Authority *access.Authority
	Web       *report.Web
	// Leader returns this master's present term, or Kind Unavailable if the master does not lead.
	Leader func() (*Leader, error)
	// Greeted returns the address of the leader at which this master has registered, or "".
	Greeted func() string
	// Local is set for the service on the control socket.
	Local bool

	hasOffsiteRun atomic.Bool // a call of LockOffsite has the lock, or is taking it
}

// Leader carries out the operator's commands during one term.
type Leader struct {
	Term      *term.Term
	Self      *local.Master
	Mounts    *mounts.Volumes
	Servers   *chunkservers.Servers
	Replicas  *replicas.Manager
	Snapshots *snapshots.Manager
	Issuer    *access.Issuer
	Reporter  *report.Reporter
	// ServerLeft tells all members that a server has left, and changes the gossip key.
	ServerLeft func()
}

// Status answers with the JSON of a status.Cluster. Without a leader, this master reports its own
// view to the control socket, and to callers that ask for that. A member sees only its own volume.
func (s *Service) Status(ctx context.Context, r *wire.StatusRequest) (*wire.StatusReply, error) {
	r.Volume = s.confineToCaller(ctx, r.Volume)
	encode := func(c *status.Cluster) (*wire.StatusReply, error) {
		if r.Volume != nil {
			c = report.Confine(s.Self, c, lcfs.VolumeNumber(*r.Volume))
		}
		b, err := json.Marshal(c)
		return &wire.StatusReply{Json: b}, err
	}
	reply, err := askLeader(ctx, s, wire.AdminClient.Status, r, func(l *Leader) (*wire.StatusReply, error) {
		return encode(l.Reporter.Status())
	})
	if (s.Local || r.Alone) && err != nil && lcfs.KindOf(wire.FromStatus(err)) == lcfs.Unavailable {
		reply, err = encode(report.WithoutLeader(ctx, s.Self))
		return reply, wire.ToStatus(err)
	}
	return reply, err
}

// Events returns a page of events. Every master has them in its state, so the call needs no leader.
// Only the operator gets the events of further volumes.
func (s *Service) Events(ctx context.Context, r *wire.EventsRequest) (*wire.EventsReply, error) {
	reply := &wire.EventsReply{}
	_, confined := s.findCallersVolume(ctx)
	hides := func(e state.Event) bool { return confined && events.IsAboutFurtherVolume(&e) }
	s.Self.State.View(func(v *state.View) {
		reply.Partial = confined && v.HasHadVolumes()
		newest := v.LastEvent()
		if r.Last > 0 {
			r.After = max(r.After, findLastEvents(v, uint64(r.Last), hides))
		}
		for _, e := range v.Events(r.After, term.PageSize) {
			if reply.Next = e.Number; e.At >= r.Since && !hides(e) {
				reply.Events = append(reply.Events, &wire.Event{Number: e.Number, At: e.At, Kind: e.Kind,
					Server: string(e.Server), Object: e.Object, Text: e.Text})
			}
		}
		if reply.Next == newest {
			reply.Next = 0
		}
	})
	return reply, nil
}

// findLastEvents returns the number behind which the last n events lie that are not hidden.
func findLastEvents(v *state.View, n uint64, hides func(state.Event) bool) (after uint64) {
	for after = v.LastEvent(); n > 0 && after > 0; {
		step := min(n, after, term.PageSize)
		after -= step
		page := v.Events(after, int(step))
		if len(page) == 0 || page[0].Number > after+1 { // the older ones are gone
			break
		}
		n -= uint64(len(slices.DeleteFunc(page, hides)))
	}
	return after
}

// Understands tells another master this master's version and condition.
func (s *Service) Understands(ctx context.Context, r *wire.UnderstandsRequest) (*wire.UnderstandsReply, error) {
	if role, caller, _ := wire.Peer(ctx); role == lcfs.RoleMaster && r.Searches {
		return s.Self.AnswerSearch(lcfs.ServerID(caller), r.Hints), nil
	}
	return s.Self.Answer(), nil
}

// FindOriginal tells a master whether another process has its identity.
func (s *Service) FindOriginal(ctx context.Context, q *wire.FindOriginalRequest) (*wire.FindOriginalReply, error) {
	return s.Self.FindOriginal(ctx, q), nil
}

// GetLineage tells a master which restores have led to this one.
func (s *Service) GetLineage(ctx context.Context, q *wire.LineageRequest) (*wire.LineageReply, error) {
	return s.Self.AnswerLineage(ctx, q), nil
}

// Dashboard returns links to this master's dashboard.
func (s *Service) Dashboard(context.Context, *wire.DashboardRequest) (*wire.DashboardReply, error) {
	r, err := s.Web.DashboardLinks()
	return r, wire.ToStatus(err)
}

// CreateToken makes a token with which a machine joins the cluster.
func (s *Service) CreateToken(ctx context.Context, r *wire.CreateTokenRequest) (*wire.CreateTokenReply, error) {
	return askLeader(ctx, s, wire.AdminClient.CreateToken, r, func(l *Leader) (*wire.CreateTokenReply, error) {
		n, err := l.findVolume(r.Volume)
		if err != nil {
			return nil, err
		}
		uses := max(r.Uses, 1)
		token, err := l.Issuer.CreateToken(n, lcfs.Role(r.Role), time.Duration(r.Ttl), int(uses))
		return &wire.CreateTokenReply{Token: token, Uses: uses, Volume: r.Volume}, err
	})
}

// RevokeTokens makes all tokens invalid.
func (s *Service) RevokeTokens(ctx context.Context, r *wire.RevokeTokensRequest) (*wire.RevokeTokensReply, error) {
	return askLeader(ctx, s, wire.AdminClient.RevokeTokens, r, func(l *Leader) (*wire.RevokeTokensReply, error) {
		n, err := l.Issuer.RevokeTokens()
		return &wire.RevokeTokensReply{Revoked: uint32(n)}, err
	})
}

// RevokeToken makes one token invalid.
func (s *Service) RevokeToken(ctx context.Context, r *wire.RevokeTokensRequest) (*wire.RevokeTokensReply, error) {
	return askLeader(ctx, s, wire.AdminClient.RevokeToken, r, func(l *Leader) (*wire.RevokeTokensReply, error) {
		n, err := l.Issuer.RevokeToken(r.Id)
		return &wire.RevokeTokensReply{Revoked: uint32(n)}, err
	})
}

// ListTokens lists the tokens that can still admit a machine.
func (s *Service) ListTokens(ctx context.Context, r *wire.ListTokensRequest) (*wire.ListTokensReply, error) {
	return askLeader(ctx, s, wire.AdminClient.ListTokens, r, func(l *Leader) (*wire.ListTokensReply, error) {
		return &wire.ListTokensReply{Tokens: l.Issuer.ListTokens()}, nil
	})
}

// Set changes settings of the cluster. It answers with all settings, even if it changes none.
func (s *Service) Set(ctx context.Context, r *wire.SetRequest) (*wire.SetReply, error) {
	return askLeader(ctx, s, wire.AdminClient.Set, r, func(l *Leader) (*wire.SetReply, error) {
		if err := l.ChangeSettings(r.Values); err != nil {
			return nil, err
		}
		return &wire.SetReply{Values: l.Settings()}, nil
	})
}

// Remove takes a server out at once, or shuts a client out.
func (s *Service) Remove(ctx context.Context, r *wire.RemoveRequest) (*wire.RemoveReply, error) {
	return askLeader(ctx, s, wire.AdminClient.Remove, r, func(l *Leader) (*wire.RemoveReply, error) {
		return l.Remove(ctx, lcfs.ServerID(r.Name), r.Force)
	})
}

// Drain moves a server's replicas elsewhere and takes the server out for good.
func (s *Service) Drain(r *wire.DrainRequest, stream grpc.ServerStreamingServer[wire.DrainProgress]) error {
	begun, err := relayAcrossTerms(s, wire.AdminClient.Drain, r, stream,
		func(l *Leader, send func(*wire.DrainProgress) error) error {
			return l.AnswerDrain(stream.Context(), r, send)
		})
	// NotFound: the previous leader has finished, but could not answer. Unauthenticated: this
	// master was the one to drain, and the others refuse it now.
	if kind := lcfs.KindOf(wire.FromStatus(err)); err != nil && begun && s.Local &&
		(kind == lcfs.NotFound || kind == lcfs.Unauthenticated && r.Server == string(s.Self.ID)) {
		return stream.Send(&wire.DrainProgress{Done: true})
	}
	return err
}

// ReplaceAuthority gives the cluster a new certificate authority. The operator's master names the
// old one, so that a later leader can tell whether the work is done.
func (s *Service) ReplaceAuthority(r *wire.ReplaceAuthorityRequest,
	stream grpc.ServerStreamingServer[wire.ReplaceAuthorityProgress]) error {
	if err := s.Authority.ReadSecrets(); err != nil {
		return wire.ToStatus(err)
	}
	if secrets := s.Authority.Secrets(); s.Local && secrets != nil {
		old := secrets.CA.Fingerprint()
		if secrets.Replacing() {
			old = pki.Fingerprint(secrets.Former.CA)
		}
		r.Old = old[:]
	}
	_, err := relayAcrossTerms(s, wire.AdminClient.ReplaceAuthority, r, stream,
		func(l *Leader, send func(*wire.ReplaceAuthorityProgress) error) error {
			return l.Issuer.ReplaceAuthority(stream.Context(), r, send)
		})
	return err
}

// Scrub has every replica of a closed chunk read from its disk. The leader repairs damaged replicas
// as usual.
func (s *Service) Scrub(r *wire.ScrubRequest, stream grpc.ServerStreamingServer[wire.ScrubProgress]) error {
	return relayToLeader(stream.Context(), s, wire.AdminClient.Scrub, r, stream.Send,
		func(l *Leader, send func(*wire.ScrubProgress) error) error {
			return l.Replicas.Scrub(stream.Context(), send)
		})
}

// Reclaim frees garbage now, and streams the progress.
func (s *Service) Reclaim(r *wire.ReclaimRequest, stream grpc.ServerStreamingServer[wire.ReclaimProgress]) error {
	return relayToLeader(stream.Context(), s, wire.AdminClient.Reclaim, r, stream.Send,
		func(l *Leader, send func(*wire.ReclaimProgress) error) error {
			return l.Replicas.Reclaim(stream.Context(), func(report status.Reclaim, done bool) error {
				text, err := json.Marshal(report)
				if err != nil {
					return err
				}
				return send(&wire.ReclaimProgress{Json: text, Done: done})
			})
		})
}

// Backup streams a backup of this master's state. It also does so if the masters cannot hold the
// backup's chunks: a cluster without a leader may need that backup most. It refuses if this master
// lags behind a leader, whose state is newer.
func (s *Service) Backup(r *wire.BackupRequest, stream grpc.ServerStreamingServer[wire.BackupPart]) error {
	ctx, first := stream.Context(), &wire.BackupPart{}
	number, err := s.beginHold(ctx, false)
	if errors.Is(err, errLags) {
		return wire.ToStatus(err)
	}
	if first.Number = number; err != nil {
		first.Unheld = err.Error()
	}
	out := bufio.NewWriterSize(partSender{stream}, backupPart)
	if err = stream.Send(first); err == nil {
		err = Backup(s.Self, out)
	}
	if err == nil {
		err = out.Flush()
	}
	if err != nil || !r.Confirms {
		if err := s.endHold(ctx, number, err == nil); err != nil {
			s.Self.Log.Warn("the masters have not learnt of the end of a backup", "err", err)
		}
	}
	return wire.ToStatus(err)
}

// scopeOf returns the scope that the field volume of a request names.
func scopeOf(volume *uint32) state.Scope {
	if volume == nil {
		return state.AllVolumes
	}
	return state.OnlyVolume(lcfs.VolumeNumber(*volume))
}

// ListSnapshots returns the snapshots and their schedule.
func (s *Service) ListSnapshots(ctx context.Context, r *wire.ListSnapshotsRequest) (*wire.ListSnapshotsReply, error) {
	r.Volume = s.confineToCaller(ctx, r.Volume)
	scope := scopeOf(r.Volume)
	return askLeader(ctx, s, wire.AdminClient.ListSnapshots, r, func(l *Leader) (*wire.ListSnapshotsReply, error) {
		reply := &wire.ListSnapshotsReply{Snapshots: snapshots.List(l.Term, scope), Schedule: l.Snapshots.Schedule(),
			ScheduleBeforeOff: l.Snapshots.ScheduleBeforeOff()}
		if r.Change != nil && scope == state.AllVolumes {
			reply.Doomed = l.Snapshots.CountDoomed(r.Change)
		}
		l.Term.View(func(v *state.View) { reply.Partial = scope != state.AllVolumes && v.HasHadVolumes() })
		return reply, nil
	})
}

// TakeSnapshot takes a snapshot of the volume.
func (s *Service) TakeSnapshot(ctx context.Context, r *wire.TakeSnapshotRequest) (*wire.TakeSnapshotReply, error) {
	r.Volume = s.confineToCaller(ctx, r.Volume)
	scope, by := scopeOf(r.Volume), s.identifyTaker(ctx, r)
	return askLeader(ctx, s, wire.AdminClient.TakeSnapshot, r, func(l *Leader) (*wire.TakeSnapshotReply, error) {
		snapshot, without, err := l.Snapshots.Take(ctx, by, scope, r.Name)
		return &wire.TakeSnapshotReply{Snapshot: snapshot, Without: without}, err
	})
}

// DeleteSnapshot deletes a snapshot.
func (s *Service) DeleteSnapshot(ctx context.Context,
	r *wire.DeleteSnapshotRequest) (*wire.DeleteSnapshotReply, error) {
	return askLeader(ctx, s, wire.AdminClient.DeleteSnapshot, r, func(l *Leader) (*wire.DeleteSnapshotReply, error) {
		return &wire.DeleteSnapshotReply{}, l.Snapshots.Delete(r.Name)
	})
}

// ScheduleSnapshots changes the schedule of snapshots.
func (s *Service) ScheduleSnapshots(ctx context.Context,
	r *wire.ScheduleSnapshotsRequest) (*wire.ScheduleSnapshotsReply, error) {
	return askLeader(ctx, s, wire.AdminClient.ScheduleSnapshots, r,
		func(l *Leader) (*wire.ScheduleSnapshotsReply, error) {
			return &wire.ScheduleSnapshotsReply{}, l.Snapshots.SetSchedule(r.Values)
		})
}
