package fs

import (
	"context"
	"encoding/hex"
	"errors"
	"slices"
	"time"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

// Slot is an entry of the keyring: a machine or a passphrase that can open the volume.
type Slot struct {
	Label string `json:"label"`
	Kind  string `json:"kind"` // "machine" or "passphrase"
	// number of the keyring that added the slot, counted from 1
	Keyring   uint64     `json:"keyring"`
	Since     *time.Time `json:"since,omitempty"` // nil for slots that the first release made
	Until     time.Time  `json:"until,omitzero"`  // when the slot expires; zero = never
	Recipient string     `json:"recipient"`       // as 'lcfs key show' prints it on the machine
	Member    string     `json:"member"`          // the member key, likewise
	Here      bool       `json:"here"`            // this mount uses the slot
	Owner     bool       `json:"owner"`           // the slot created the volume and cannot be removed
	ReadOnly  bool       `json:"read_only,omitempty"`
	Projects  bool       `json:"projects,omitempty"` // the member may manage all projects
	// the member may manage only the projects that it has created
	OwnProjects bool    `json:"own_projects,omitempty"`
	Mounts      []Place `json:"mounts"` // the member's current mounts
	// the member's last mount, if it has none now and the masters know one
	Last *Place `json:"last,omitempty"`
}

// Place says where and since when a member has mounted the volume.
type Place struct {
	Host  string    `json:"host"`
	Mount string    `json:"mount"`
	Since time.Time `json:"since"`
}

// Slots lists the slots of the current keyring, each with its mounts.
func (v *Volume) Slots(ctx context.Context) ([]Slot, error) {
	k := v.Keyring()
	places, err := v.listMemberMounts(ctx)
	if err != nil {
		return nil, err
	}
	var list []Slot
	for i, s := range k.Slots() {
		one := Slot{Label: s.Label, Kind: "machine", Keyring: s.ID, Recipient: s.Recipient, Member: s.MemberKey(),
			Here: s.Recipient == v.cfg.Keys.Recipient(), Owner: i == 0, ReadOnly: s.OnlyReads(), Mounts: []Place{}}
		right := k.ProjectRight(s.Member())
		one.Projects, one.OwnProjects = right == keys.RightProjects, right == keys.RightOwnProjects
		if s.Passphrase() {
			one.Kind = "passphrase"
		}
		if one.Until = s.Until; !s.Since.IsZero() {
			one.Since = &s.Since
		}
		for _, p := range places {
			if hex.EncodeToString(p.Member) != s.MemberKey() {
				continue
			}
			if at := placeOf(p); p.Now {
				one.Mounts = append(one.Mounts, at)
			} else {
				one.Last = &at
			}
		}
		list = append(list, one)
	}
	return list, nil
}

// listMemberMounts returns the members' mounts.
func (v *Volume) listMemberMounts(ctx context.Context) ([]*wire.Place, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go v.cancelIfSuspended(ctx, cancel)
	r, err := v.session.Members(ctx)
	if err != nil && errors.Is(context.Cause(ctx), errKeysSuspended) {
		return nil, errKeysSuspended
	}
	return r.GetPlaces(), err
}

var errKeysSuspended = lcfs.Errorf("list the members", lcfs.Busy, "the operator has suspended the volume").
	WithRemedy("to shut a member out, first run 'lcfs server remove CLIENT' on a master, with its client from " +
		"'lcfs status --json'; then resume the volume, and run 'lcfs key remove' here")

// cancelIfSuspended ends a call that would wait for the operator. It does not look at once, since
// the mount hears of a resume a moment after the operator's command.
func (v *Volume) cancelIfSuspended(ctx context.Context, cancel context.CancelCauseFunc) {
	for wait.Sleep(ctx, 2*time.Second) == nil {
		if v.session.Suspension() != nil {
			cancel(errKeysSuspended)
		}
	}
}

func placeOf(p *wire.Place) Place {
	return Place{Host: p.Host, Mount: p.Mount, Since: time.Unix(0, p.At)}
}

// AddSlot lets the holder of recipient ("age1…") open the volume. Config.Keys must hold the
// volume's root key. The error kinds are those of keys.Keyring.AddSlot.
func (v *Volume) AddSlot(ctx context.Context, label, recipient, member string) error {
	return v.changeKeyring(ctx, func(k *keys.Keyring) (*keys.Keyring, error) {
		return k.AddSlot(v.cfg.Keys, label, recipient, member)
	})
}

// AddReader is like AddSlot, but the new member may only read.
func (v *Volume) AddReader(ctx context.Context, label, recipient, member string) error {
	return v.changeKeyring(ctx, func(k *keys.Keyring) (*keys.Keyring, error) {
		return k.AddSlotWith(v.cfg.Keys, keys.RightRead, label, recipient, member)
	})
}

// SetManager gives a member the right to manage projects, or takes it away. It adds a new member as
// AddSlot does. The error kinds are those of keys.Keyring.SetManager.
func (v *Volume) SetManager(ctx context.Context, manages bool, label, recipient, member string) error {
	return v.changeKeyring(ctx, func(k *keys.Keyring) (*keys.Keyring, error) {
		return k.SetManager(v.cfg.Keys, manages, label, recipient, member)
	})
}

// SetOwnManager is like SetManager, but the member may change and delete only the projects that it
// has created.
func (v *Volume) SetOwnManager(ctx context.Context, label, recipient, member string) error {
	return v.changeKeyring(ctx, func(k *keys.Keyring) (*keys.Keyring, error) {
		return k.SetProjectRight(v.cfg.Keys, keys.RightOwnProjects, label, recipient, member)
	})
}

// RenameSlot changes the label of a slot. The error kinds are those of keys.Keyring.RenameSlot.
func (v *Volume) RenameSlot(ctx context.Context, recipient, label string) error {
	return v.changeKeyring(ctx, func(k *keys.Keyring) (*keys.Keyring, error) {
		return k.RenameSlot(v.cfg.Keys, recipient, label)
	})
}

// OnlyReads reports whether this mount is read-only, because of Config.ReadOnly or because its
// member may only read.
func (v *Volume) OnlyReads() bool { return v.cfg.ReadOnly }

// Rotate changes the volume's key and removes the slots of the recipients in gone. All mounts seal
// later writes with the new key. The removed members do not get that key, and lose access within
// seconds. Config.Keys must hold the volume's root key. The error kinds are those of
// keys.Keyring.Rotate.
func (v *Volume) Rotate(ctx context.Context, gone ...string) error {
	return v.changeKeyring(ctx, func(k *keys.Keyring) (*keys.Keyring, error) {
		var ids []uint64
		for _, s := range k.Slots() {
			if slices.Contains(gone, s.Recipient) {
				ids = append(ids, s.ID)
			}
		}
		if len(ids) < len(gone) {
			return nil, lcfs.Errorf("change the key", lcfs.NotFound,
				"one of the members to remove has been removed already")
		}
		return k.Rotate(v.cfg.Keys, ids...)
	})
}

var errReadOnlyKeyring = lcfs.Errorf("change the keyring", lcfs.NotPermitted, "this mount is read-only")

// changeKeyring replaces the keyring with the result of next. Kind Conflict: the masters have
// another keyring, which this mount does not accept.
func (v *Volume) changeKeyring(ctx context.Context, next func(*keys.Keyring) (*keys.Keyring, error)) error {
	if v.cfg.ReadOnly {
		return errReadOnlyKeyring
	}
	var refused error
	for tried := uint64(0); ; {
		k := v.Keyring()
		if refused != nil && k.Serial() == tried {
			return refused
		}
		tried = k.Serial()
		k, err := next(k)
		if err == nil {
			err = v.putKeyring(ctx, k.Bytes())
		}
		if err == nil {
			return v.installOwnKeyring(k)
		}
		if refused = err; lcfs.KindOf(err) != lcfs.Conflict { // Conflict: another mount was faster
			return err
		}
	}
}
