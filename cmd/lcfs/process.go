package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// post sends a request to the process behind a mount, and prints a hint if the answer takes long.
func post(ctx context.Context, p *daemon.Client, name string, q daemon.Request, result any) error {
	defer sayIfSlow().Stop()
	return explainOlderProcess(p.Call(ctx, name, q, result))
}

// sayIfSlow returns a timer that tells the person about a request that takes long.
func sayIfSlow() *time.Timer {
	return time.AfterFunc(10*time.Second, func() {
		fmt.Fprintln(os.Stderr, "lcfs: still working; if this does not end, see 'lcfs status' and the log of the mount")
	})
}

// explainOlderProcess adds a remedy if the process is of an earlier release. It returns other
// errors unchanged.
func explainOlderProcess(err error) error {
	if errors.Is(err, daemon.ErrOlder) {
		return fail("ask the process behind the mount", err, "unmount, and mount again")
	}
	return err
}

// serving finds the process behind the mount that contains path, and builds a request about path.
func serving(ctx context.Context, path string) (*daemon.Client, daemon.Request, error) {
	p, q, err := daemon.Serving(ctx, path)
	return p, q, notServed(path, q, err)
}

// notServed explains why there is no process to ask about a path.
func notServed(path string, q daemon.Request, err error) error {
	switch {
	case errors.Is(err, daemon.ErrNotMounted):
		return notMounted(path)
	case errors.Is(err, daemon.ErrNoAnswer):
		return silent(path, q.Mount)
	}
	return fail("find "+path, err, "")
}

// orNoSnapshots replaces the error of a command that needs snapshots, if path lies in a mount with
// --snapshots=off. Only the user who has mounted it can find that out.
func orNoSnapshots(ctx context.Context, what, path string, err error) error {
	if p, q, e := daemon.Serving(ctx, path); e == nil && p.HidesSnapshots(q.Mount) {
		return fail(what, fs.ErrNoSnapshots, "")
	}
	return err
}

// attach asks the process that runs on the data directory to mount at o.point, too. done is false
// if there is no such process. If the process is ending, attach waits for it.
func (o *mountOptions) attach(ctx context.Context) (done bool, err error) {
	call, q := "mount", daemon.Request{Mount: o.point}
	if o.show.MapsOwners() {
		call, q.Show = "mount-with-owners", &o.show
	} else if o.show.NoSnapshots {
		call, q.Show = "mount-without-snapshots", &o.show
	} else if o.show.ReadOnly || o.show.Source != "" || len(o.show.Kernel) > 0 {
		call, q.Show = "mount-as", &o.show
	}
	for told := false; ; {
		owner := daemon.Owner(ctx, o.dataDir)
		if owner == nil {
			return false, nil
		}
		err := post(ctx, owner, call, q, nil)
		if errors.Is(err, daemon.ErrOlder) {
			return true, fail("mount at "+o.point, daemon.ErrOlder,
				"unmount the other mounts of "+o.dataDir+" first, or upgrade them with 'lcfs mount --replace'")
		}
		if lcfs.KindOf(err) != lcfs.Busy && !errors.Is(err, daemon.ErrNoAnswer) {
			return true, fail("mount at "+o.point, err, "")
		}
		if !told {
			told = true
			fmt.Fprintf(os.Stderr, "waiting for the process that still uses %s\n", o.dataDir)
		}
		select {
		case <-time.After(200 * time.Millisecond):
		case <-ctx.Done():
			return true, fail("mount at "+o.point, ctx.Err(), "")
		}
	}
}
