package fs

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lcfs/fs/internal/fusefs"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/pkg/lcfs"
)

// cutOffAfter is how long after the end of all trust in leases the masters count as away: they may
// take some seconds to find another leader.
const cutOffAfter = 12 * time.Second

// Mount is a place where the kernel shows a volume.
type Mount struct{ srv *fusefs.Server }

// MountOptions say how the kernel shows a volume. In JSON they reach processes of other releases.
type MountOptions struct {
	Others bool   `json:"others"`           // lets other users look in, with the permissions that files give them
	Source string `json:"source,omitempty"` // what /proc/mounts has as its source; "" = lcfs#VOLUME
	// of mount(8), those for which KernelOption is true; "ro" comes with Config.ReadOnly
	Kernel []string `json:"kernel,omitempty"`
	Debug  bool     `json:"debug,omitempty"` // log each request
}

// Mount is MountWith for who wants nothing special.
func (v *Volume) Mount(dir string, others, debug bool) (*Mount, error) {
	return v.MountWith(dir, MountOptions{Others: others, Debug: debug})
}

// MountWith shows the volume at dir, which must be an empty or ordinary directory.
func (v *Volume) MountWith(dir string, o MountOptions) (*Mount, error) {
	options := slices.Clone(o.Kernel)
	if v.cfg.ReadOnly {
		options = append(options, "ro")
	}
	srv, err := fusefs.Mount(v.ops, snapshotfs.NewTree(v.past, v.ops), dir, fusefs.Config{
		Source: cmp.Or(o.Source, "lcfs#"+v.ID().String()[:12]), AllowOther: o.Others, Options: options, Debug: o.Debug,
		Tally: &v.tally, Log: v.cfg.Log, CutOff: func() bool { return v.session.Trust() < -cutOffAfter }})
	if err != nil {
		return nil, err
	}
	v.kernel.Store(srv)
	v.cfg.Metrics.mounted(v)
	return &Mount{srv}, nil
}

// KernelOption reports whether the kernel does by itself what an option of mount(8) asks for.
func KernelOption(option string) bool { return fusefs.KernelOption(option) }

// Remount has the kernel use these options, all of them its own, for what is mounted at dir.
func Remount(dir string, options []string) error { return fusefs.Remount(dir, options) }

// Wait returns when the mount has gone, whoever unmounted it, or was taken from its programs.
func (m *Mount) Wait() { m.srv.Wait() }

// Unmount takes the mount away. Kind Busy if a program still uses it.
func (m *Mount) Unmount() error {
	if err := m.srv.Unmount(); err != nil {
		return lcfs.E("unmount", lcfs.Busy, err)
	}
	return nil
}

// Abandon takes the mount out of the tree although programs use it; they go on with what
// they have open. See Seize.
func (m *Mount) Abandon() { _ = m.srv.Detach() }

// Seize takes the mount away although programs use it, and reports whether any did: they get
// errors from then on, and so does what they are waiting for. What they have stored through
// mappings is taken over first, if that takes no longer than patience. It is for a process that is
// about to end, and called once.
func (m *Mount) Seize(patience time.Duration) (used bool) {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	unmounted := make(chan error, 1)
	go func() { // either step waits for servers, if there is a lot to write
		err := m.srv.Unmount()
		if err != nil {
			_ = m.srv.WriteBack(ctx) // Close says what is lost
		}
		unmounted <- err
	}()
	select {
	case err := <-unmounted:
		if err == nil {
			return false
		}
	case <-ctx.Done():
	}
	_ = m.srv.Detach() // it fails if it has gone meanwhile
	m.srv.Refuse()
	return true
}

// Device is the mount's number, as the third field of /proc/self/mountinfo has it.
func (m *Mount) Device() string { return m.srv.Device() }

// Detach takes what lcfs has mounted at dir out of the tree, although its process has died.
func Detach(dir string) error { return fusefs.Detach(dir) }

// SyncAll has the mount that path lies in make everything durable, for whoever may read what is
// there. Kind Unsupported: its process is of a release that cannot be asked.
func SyncAll(path string) error { return fusefs.Sync(path) }
