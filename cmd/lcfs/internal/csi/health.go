package csi

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/singleflight"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

const (
	checkEvery    = 5 * time.Second        // while a request waits
	checkPatience = 5 * time.Second        // for the mount's answer
	glance        = 100 * time.Millisecond // likewise, for a request that has failed anyway
)

var errSilent = errors.New("the mount's process does not answer; see its log")

// CheckHealth returns the reason why the mount around dir cannot use its servers, or nil. It
// returns after a few seconds at most. Kind Unsupported: the mount is too old to tell.
func CheckHealth(dir string) error { return checkHealth(&singleflight.Group{}, dir, checkPatience) }

// checkHealth shares its calls through checks, so a frozen mount blocks only one goroutine.
func checkHealth(checks *singleflight.Group, dir string, patience time.Duration) error {
	select {
	case answer := <-checks.DoChan(dir, func() (any, error) { return nil, askMount(dir) }):
		return answer.Err
	case <-time.After(patience):
		return errSilent
	}
}

func askMount(dir string) (err error) {
	point := daemon.MountAround(dir) // by the names alone, as a lookup may wait for the masters
	if point == "" {
		if point, _, err = daemon.MountOf(dir); err != nil {
			return err
		}
	}
	if err = fs.CheckMount(point); isDead(err) {
		return errors.New("the mount has ended; see its log")
	} else if lcfs.KindOf(err) == lcfs.Unavailable {
		return errors.Unwrap(err)
	}
	return err
}

func isDead(err error) bool {
	return errors.Is(err, unix.ENOTCONN) || errors.Is(err, unix.ECONNABORTED)
}

// await returns the result of work, and adds the mount's trouble to an error. It does not wait for
// a mount that is in trouble: the kubelet shows only the errors of answered requests. The work then
// goes on, so it must hold a claim while it waits. outcome says what the trouble means.
func (n *node) await(ctx context.Context, outcome string, work func() error) error {
	done := make(chan error, 1)
	go func() { done <- work() }()
	findTrouble := func(patience time.Duration) error {
		err := checkHealth(&n.checks, n.store.dir, patience)
		if err == nil || err == errSilent && patience == glance {
			return nil
		}
		return fmt.Errorf("%s: lcfs on the node %s: %w", outcome, n.id, err)
	}
	for {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(checkEvery):
			if trouble := findTrouble(checkPatience); trouble != nil {
				return retryableError(trouble) // the kubelet then takes the state of the target as unknown
			}
		case err := <-done:
			if _, isOwn := status.FromError(err); isOwn && status.Code(err) != codes.Aborted {
				return err
			} else if trouble := findTrouble(glance); trouble != nil {
				return status.Error(statusOf(err).Code(), trouble.Error())
			}
			return err
		}
	}
}

// flushTarget returns nil when the servers have all that was written through a target, or can never
// get it from this mount. A container may have written through a read-only target, too.
func (n *node) flushTarget(t target) error {
	err := fs.FlushMount(t.path)
	if err != nil && isDead(err) {
		n.log.Warn("the mount has ended, so the volume may lack its last changes", "target", t.path,
			"err", err)
	} else if err != nil {
		return fmt.Errorf("the volume stays until the servers have its data: %w", err)
	}
	return nil
}
