package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

// Client sends requests to another process that serves mounts. State is that process's first
// answer.
type Client struct {
	http *http.Client
	State
}

var (
	// ErrNotMounted means that a path is in no lcfs mount.
	ErrNotMounted = errors.New("lcfs has mounted nothing there")
	// ErrNoAnswer means that the process did not answer; it may have ended.
	ErrNoAnswer = errors.New("the process does not answer")
	// ErrOlder means that the process runs an older release, which does not know the request.
	ErrOlder = errors.New("the process is of an older release of lcfs, which cannot do this")
)

// Processes returns this user's mount processes that answer. A process with two sockets may be
// listed twice.
func Processes(ctx context.Context) []*Client { return processes(ctx, "*", nil) }

// Mounting returns this user's processes that have mounts in this mount namespace, each once and in
// the order of their mount points. Mounts and Devices list only those mounts.
func Mounting(ctx context.Context) (all []*Client) {
	visible := places("fuse.lcfs")
	if len(visible) == 0 {
		return nil
	}
	for _, c := range Processes(ctx) {
		var points, devices []string
		for _, at := range visible {
			if c.has(at) {
				points, devices = append(points, at.point), append(devices, at.device)
			}
		}
		if c.Mounts, c.Devices = points, devices; len(points) > 0 {
			all = append(all, c)
		}
	}
	slices.SortFunc(all, func(a, b *Client) int { return slices.Compare(a.Mounts, b.Mounts) })
	return slices.CompactFunc(all, func(a, b *Client) bool { return slices.Equal(a.Mounts, b.Mounts) })
}

// Owner returns the process that runs the cluster in dataDir, or nil.
func Owner(ctx context.Context, dataDir string) *Client {
	return one(processes(ctx, dataKey(dataDir), func(c *Client) bool { return c.DataDir == dataDir }))
}

// Serving returns the process behind the mount that contains path, and a request about path.
// Errors: ErrNotMounted; ErrNoAnswer, in which case the request holds the mount point.
func Serving(ctx context.Context, path string) (*Client, Request, error) {
	at, below, err := find(path)
	q := Request{Mount: at.point, Path: below}
	if err != nil {
		return nil, q, err
	}
	if at.point == "" {
		return nil, q, ErrNotMounted
	}
	c := behind(ctx, at)
	if c == nil {
		return nil, q, ErrNoAnswer
	}
	return c, q, nil
}

// behind returns the process that serves the mount at a place, or nil if no such process answers.
func behind(ctx context.Context, at place) *Client {
	return one(processes(ctx, "*", func(c *Client) bool { return c.has(at) }))
}

func one(found []*Client) *Client {
	if len(found) == 0 {
		return nil
	}
	return found[0]
}

// has reports whether the process serves a place. Earlier versions do not report devices.
func (c *Client) has(at place) bool {
	for i, point := range c.Mounts {
		if point == at.point && (len(c.Devices) == 0 || c.Devices[i] == at.device) {
			return true
		}
	}
	return false
}

// processes lists this user's processes that answer at a socket with this key, and removes the
// sockets of dead processes. With want, it returns only the first process that want accepts,
// without waiting for the rest, which may hang.
func processes(ctx context.Context, key string, want func(*Client) bool) []*Client {
	const limit = 5 * time.Second
	paths := sockets(key)
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	answers := make(chan *Client, len(paths))
	for _, path := range paths {
		c := &Client{http: &http.Client{Transport: &http.Transport{
			DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) { return dialControl(ctx, path) }}}}
		go func() {
			err := c.call(ctx, http.MethodGet, "", nil, &c.State)
			if errors.Is(err, unix.ECONNREFUSED) {
				removeSocket(path)
			}
			if err != nil {
				c = nil
			}
			answers <- c
		}()
	}
	var list []*Client
	for range paths {
		if c := <-answers; c != nil && want != nil && want(c) {
			return []*Client{c}
		} else if c != nil && want == nil {
			list = append(list, c)
		}
	}
	return list
}

// Call sends the named request to the process; control.go lists the names. The answer is decoded
// into result, which may be nil. Errors: ErrNoAnswer, ErrOlder, or the process's error with its
// kind.
func (c *Client) Call(ctx context.Context, name string, q Request, result any) error {
	return c.call(ctx, http.MethodPost, name, &q, result)
}

func (c *Client) call(ctx context.Context, method, name string, q *Request, result any) error {
	body, err := json.Marshal(q)
	if err != nil {
		return err
	}
	r, err := http.NewRequestWithContext(ctx, method, "http://lcfs/"+name, bytes.NewReader(body))
	if err != nil {
		return err
	}
	resp, err := c.http.Do(r)
	if errors.Is(ctx.Err(), context.Canceled) { // err would name the signal instead
		return ctx.Err()
	}
	if err != nil {
		return fmt.Errorf("%w: %w", ErrNoAnswer, err)
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusMethodNotAllowed { // an unknown POST matches only the route for GET
		return ErrOlder
	}
	var a reply
	if err := json.NewDecoder(resp.Body).Decode(&a); err != nil {
		return fmt.Errorf("%w: %w", ErrNoAnswer, err)
	}
	if a.Error != "" {
		return &lcfs.Error{Op: name, Kind: a.Kind, Err: errors.New(a.Error)}
	}
	if result == nil || a.Result == nil {
		return nil
	}
	return json.Unmarshal(a.Result, result)
}

// WaitIfEnding waits until the process has stopped its servers, if its last mount has ended.
func (c *Client) WaitIfEnding(ctx context.Context) {
	for c.call(ctx, http.MethodGet, "", nil, &c.State) == nil && c.Ending {
		time.Sleep(20 * time.Millisecond)
	}
}

// OnlyReads reports whether the process created the mount at point as read-only.
func (c *Client) OnlyReads(point string) bool {
	for i, at := range c.Mounts {
		if at == point && i < len(c.Devices) && slices.Contains(c.ReadOnly, c.Devices[i]) {
			return true
		}
	}
	return false
}
