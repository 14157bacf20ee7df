package daemon

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/version"
	"lcfs/pkg/wire"
)

// Client sends requests to another process that serves mounts. State is that process's first
// answer. Only one goroutine may use a Client at a time.
type Client struct {
	path string // of the socket
	http *http.Client
	State
	// OnSlow, if set, is called once for each request that has no answer after slowAfter.
	OnSlow func()
}

const (
	slowAfter = 10 * time.Second
	headStart = time.Second // of the process that most likely serves a mount
)

var (
	// ErrNotMounted means that a path is in no lcfs mount.
	ErrNotMounted = errors.New("lcfs has mounted nothing there")
	// ErrNoAnswer means that the process did not answer; it may have ended.
	ErrNoAnswer = errors.New("the process does not answer")
	// ErrOnlyBound means that a path is in a bind mount, and that no other path leads to its files.
	ErrOnlyBound = errors.New("it lies in a bind mount whose source is unmounted, hidden, moved or deleted")
	// ErrOlder means that the process runs an older release, which does not know the request.
	ErrOlder = errors.New("the process is of an older release of lcfs, which cannot do this")
)

// Processes returns this user's mount processes that answer. A process with two sockets may be
// listed twice.
func Processes(ctx context.Context) []*Client { return findProcesses(ctx, "*", nil) }

// Mounting returns this user's processes that have mounts in this mount namespace, each once and in
// the order of their mount points. Mounts and Devices list only those mounts.
func Mounting(ctx context.Context) (all []*Client) {
	visible := listPlaces("fuse.lcfs")
	if len(visible) == 0 {
		return nil
	}
	for _, c := range Processes(ctx) {
		var points, devices []string
		for _, at := range visible {
			if c.servesPlace(at) {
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
	return firstOrNil(findProcesses(ctx, dataKey(dataDir), func(c *Client) bool { return c.DataDir == dataDir }))
}

// Serving returns the process behind the mount that contains path, and a request about path. For a
// path in a bind mount, the request names the mount itself. Errors: ErrNotMounted; ErrNoAnswer or
// ErrOnlyBound, in which case the request holds the mount point.
func Serving(ctx context.Context, path string) (*Client, Request, error) {
	at, below, err := findPlace(path)
	q := Request{Mount: at.point, Path: below}
	if err != nil {
		return nil, q, err
	}
	if at.point == "" {
		return nil, q, ErrNotMounted
	}
	tops := slices.DeleteFunc(listPlaces("fuse.lcfs"),
		func(m place) bool { return m.device != at.device || m.root != "/" })
	c := findProcessServing(ctx, append(tops, at)...)
	switch {
	case c == nil && len(tops) == 0:
		return nil, q, ErrOnlyBound
	case c == nil:
		return nil, q, ErrNoAnswer
	case !c.servesPlace(at):
		q = Request{Mount: tops[slices.IndexFunc(tops, c.servesPlace)].point,
			Path: strings.TrimPrefix(filepath.Join(at.root, below), "/"), bind: at}
	}
	return c, q, nil
}

// ServingFile is Serving for a request that uses its Path. It checks the source of a bind mount,
// which another machine may have moved, and so it may wait for the masters.
func ServingFile(ctx context.Context, path string) (*Client, Request, error) {
	c, q, err := Serving(ctx, path)
	if err != nil || !q.IsBound() {
		return c, q, err
	}
	shown, _ := os.Stat(q.bind.point)
	if source, _ := os.Stat(filepath.Join(q.Mount, q.bind.root)); !os.SameFile(shown, source) {
		return nil, q, ErrOnlyBound
	}
	return c, q, nil
}

// IsBound reports whether Serving has made the request for a path in a bind mount.
func (q Request) IsBound() bool { return q.bind.point != "" }

// findProcessServing returns the process that serves the mount at one of the places, or nil if no
// such process answers. It first asks the processes that were started for the first place, and so
// seldom wakes the others.
func findProcessServing(ctx context.Context, places ...place) *Client {
	serves := func(c *Client) bool { return slices.ContainsFunc(places, c.servesPlace) }
	briefly, cancel := context.WithTimeout(ctx, headStart)
	defer cancel()
	if c := firstOrNil(findProcesses(briefly, pointKey(places[0].point), serves)); c != nil {
		return c
	}
	return firstOrNil(findProcesses(ctx, "*", serves))
}

func firstOrNil(found []*Client) *Client {
	if len(found) == 0 {
		return nil
	}
	return found[0]
}

// servesPlace reports whether the process serves a place. The first release reports no devices.
func (c *Client) servesPlace(at place) bool {
	for i, point := range c.Mounts {
		if point == at.point && (len(c.Devices) == 0 || c.Devices[i] == at.device) {
			return true
		}
	}
	return false
}

// findProcesses lists this user's processes that answer at a socket with this key, and removes the
// sockets of dead processes. With want, it returns only the first process that want accepts,
// without waiting for the rest, which may hang.
func findProcesses(ctx context.Context, key string, want func(*Client) bool) []*Client {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type answer struct {
		path string
		c    *Client
		err  error
	}
	var list []*Client
	var refused []string
	answers, tries, open := make(chan answer), map[string]int{}, 0
	ask := func(path string) {
		tries[path]++
		open++
		go func() {
			waiting, stop := context.WithTimeout(ctx, patienceFor(path))
			defer stop()
			c, err := connect(waiting, path)
			select {
			case answers <- answer{path, c, err}:
			case <-ctx.Done():
			}
		}()
	}
	for {
		// The end of a socket may mean that a successor has a new one, so each answer leads to a
		// new look.
		for _, path := range listSockets(key) {
			// A new socket refuses for a moment, but no longer once its predecessor has ended.
			if tries[path] == 0 || open == 0 && tries[path] == 1 && slices.Contains(refused, path) {
				ask(path)
			}
		}
		if open == 0 {
			return list
		}
		select {
		case a := <-answers:
			switch open--; {
			case errors.Is(a.err, unix.ECONNREFUSED):
				refused = append(refused, a.path)
				removeSocket(a.path)
			case a.err != nil:
			case want == nil:
				list = append(list, a.c)
			case want(a.c):
				return []*Client{a.c}
			}
		case <-ctx.Done():
			return list
		}
	}
}

// patienceFor returns how long to wait for an answer at a socket. If its process has died, the wait
// is for a successor.
func patienceFor(path string) time.Duration {
	if hasEnded(path) {
		return 30 * time.Second
	}
	return 5 * time.Second
}

// connect returns the process that answers at a socket. If the process has died, connect
// waits until its holder has another worker, or has ended.
func connect(ctx context.Context, path string) (*Client, error) {
	c := &Client{path: path, http: &http.Client{Transport: &http.Transport{
		DisableKeepAlives: true, // a Client has no Close, and the CSI driver makes one for each request
		DialContext:       func(ctx context.Context, _, _ string) (net.Conn, error) { return dialControl(ctx, path) }}}}
	err := c.sendRequest(ctx, http.MethodGet, "", nil, &c.State)
	if errors.Is(err, ErrNoAnswer) { // the process may have died after it accepted the connection
		err = c.sendRequest(ctx, http.MethodGet, "", nil, &c.State)
	}
	return c, err
}

// call sends the named request to the process; control.go lists the names. The answer is decoded
// into result, which may be nil. If the process dies or is replaced, call asks its successor, and c
// stands for the successor from then on. Errors: ErrNoAnswer, ErrOlder, or the process's error with
// its kind.
func (c *Client) call(ctx context.Context, name string, q Request, result any) error {
	const mostWorkers = 10 // the request itself may be what makes them fail
	if err := c.CheckVersion(); err != nil && name != "umount" {
		return err
	}
	if c.OnSlow != nil {
		defer time.AfterFunc(slowAfter, c.OnSlow).Stop()
	}
	for try := 1; ; try++ {
		err := c.sendRequest(ctx, http.MethodPost, name, &q, result)
		if !errors.Is(err, ErrNoAnswer) || changesKeys(name) {
			return err
		}
		if found := c.followSuccessor(ctx); errors.Is(ctx.Err(), context.Canceled) {
			return ctx.Err()
		} else if !found {
			return err
		}
		if try == mostWorkers && name != "hold" { // hold lasts as long as the mount
			return lcfs.Errorf(name, lcfs.IO, "%d workers in a row have ended before their answer", try)
		}
		q.Again = true
	}
}

// CheckVersion refuses a process that is too old for all requests but the unmount. Kind
// VersionMismatch.
func (c *Client) CheckVersion() error {
	runs := version.Unreported // up to 0.3, the version is a bare commit
	if c.KeepsKey {
		runs = version.OfPeer(c.Version)
	}
	if !version.IsOlder(runs, version.LastRelease) {
		return nil
	}
	return version.Mismatch("ask the mount", "the mount", version.Shorten(runs)).
		WithRemedy("upgrade it to %s first, or unmount it, and mount it again", version.LastRelease)
}

// followSuccessor waits for the end of a pause, and points c at the worker that has taken over. It
// reports false if there is none.
func (c *Client) followSuccessor(ctx context.Context) bool {
	if c.Lineage == "" {
		return false
	}
	if _, err := connect(ctx, c.path); err == nil { // the process lives
		return false
	}
	next := firstOrNil(findProcesses(ctx, "*", func(p *Client) bool { return p.Lineage == c.Lineage }))
	if next != nil {
		c.path, c.http, c.State = next.path, next.http, next.State
	}
	return next != nil
}

func (c *Client) sendRequest(ctx context.Context, method, name string, q *Request, result any) error {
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
		return lcfs.WithRemedy(ErrOlder, "unmount, and mount again")
	}
	var a reply
	if err := json.NewDecoder(resp.Body).Decode(&a); err != nil {
		return fmt.Errorf("%w: %w", ErrNoAnswer, err)
	}
	if result != nil && a.Result != nil {
		err = json.Unmarshal(a.Result, result)
	}
	if a.Error != "" {
		return &lcfs.Error{Op: name, Kind: a.Kind, Err: wire.RemoteError(a.Kind, a.Error)}
	}
	return err
}

// WaitIfEnding waits until the process has stopped its servers, if its last mount has ended.
func (c *Client) WaitIfEnding(ctx context.Context) {
	for c.sendRequest(ctx, http.MethodGet, "", nil, &c.State) == nil && c.Ending {
		time.Sleep(20 * time.Millisecond)
	}
}

// OnlyReads reports whether the process created the mount at point as read-only.
func (c *Client) OnlyReads(point string) bool { return c.hasDeviceAt(c.ReadOnly, point) }

// HidesSnapshots reports whether the mount at point has Showing.NoSnapshots.
func (c *Client) HidesSnapshots(point string) bool { return c.hasDeviceAt(c.NoSnapshots, point) }

// hasDeviceAt reports whether the mount at point has one of the devices.
func (c *Client) hasDeviceAt(devices []string, point string) bool {
	for i, at := range c.Mounts {
		if at == point && i < len(c.Devices) && slices.Contains(devices, c.Devices[i]) {
			return true
		}
	}
	return false
}
