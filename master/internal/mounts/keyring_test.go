package mounts

import (
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/master/internal/state"
	"lcfs/master/internal/term"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// TestExpiredMember checks that a member is out from its second on, and cannot get around that by
// naming no key.
func TestExpiredMember(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, k := newKeyringsWithGuest(t)
		key := k.Slots()[1].Member()
		time.Sleep(time.Hour - 1)
		if err := checkMember(k, "client-1", &key, time.Now()); err != nil {
			t.Errorf("before its time: %v", err)
		}
		time.Sleep(time.Nanosecond)
		if err := checkMember(k, "client-1", &key, time.Now()); !errors.Is(err, lcfs.Unauthenticated) {
			t.Errorf("at its time: %v", err)
		}
		if checkMember(k, "client-1", nil, time.Now()) == nil {
			t.Error("a mount without a key is served")
		}
	})
}

// TestExpiryBetween: the leader searches its sessions only when a member has just expired.
func TestExpiryBetween(t *testing.T) {
	_, k := newKeyringsWithGuest(t)
	all, until := new(Mounts), k.Slots()[1].Until
	all.ring.Store(k)
	for after, want := range map[time.Duration]bool{-time.Second: false, 0: true, time.Second: false} {
		if now := until.Add(after); all.hasExpiryBetween(now.Add(-time.Second), now) != want {
			t.Errorf("%v after the member's time: want %v", after, want)
		}
	}
}

// TestTimeLimitBesideOlderMaster checks that no key gets a time that an older master would ignore.
func TestTimeLimitBesideOlderMaster(t *testing.T) {
	log := slog.New(slog.DiscardHandler)
	machine, err := state.Open(state.Config{Dir: t.TempDir(), Log: log})
	if err != nil {
		t.Fatal(err)
	}
	defer machine.Close()
	first, next := newKeyringsWithGuest(t)
	sid := lcfs.NewSessionID()
	machine.Load(1, func(l *state.Loader) {
		l.Do(&state.Init{Cluster: state.Cluster{Settings: state.Settings{Replicas: 1, MinReplicas: 1}}})
		l.Do(&state.RaiseClusterVersion{To: state.WithShards})
		l.Do(&state.BeginSession{Session: state.Session{SID: sid, Client: "client-1"}})
		l.Do(&state.SessionCommand{SID: sid, Seq: 1,
			Body: &state.PutKeyring{Keyring: state.Keyring{Serial: 1, Data: first.Bytes()}}})
	})
	volumes, err := New(Config{Term: term.New(t.Context(), term.Config{State: machine, Log: log})})
	if err != nil {
		t.Fatal(err)
	}
	all := volumes.Of(lcfs.FirstVolume)
	all.term.Stop() // the term has no log in which to raise the version
	stream := &mountStream{all: all, term: all.term, sid: sid}
	if _, err := stream.checkNewKeyring(2, next.Bytes()); !errors.Is(err, lcfs.Unsupported) {
		t.Errorf("got %v", err)
	}
}

// newKeyringsWithGuest returns a volume's first keyring, and the next one with a guest for an hour.
func newKeyringsWithGuest(t *testing.T) (first, next *keys.Keyring) {
	owner, _ := keys.NewIdentity()
	guest, _ := keys.NewIdentity()
	first, _ = keys.Format(owner, keys.DefaultParams())
	next, err := first.AdmitUntil(owner, time.Now().Add(time.Hour), keys.RightRead|keys.RightWrite, "guest",
		guest.Recipient(), guest.MemberKey())
	if err == nil {
		next, err = keys.ParseKeyring(next.Bytes())
	}
	if err != nil {
		t.Fatal(err)
	}
	return first, next
}
