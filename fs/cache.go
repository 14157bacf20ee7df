package fs

import (
	"cmp"
	"context"
	"os/exec"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/fs/internal/diskcache"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/ownaddr"
	"lcfs/pkg/wire"
)

// CacheConfig configures the disk cache, which keeps the ciphertext that a volume has read or
// written. Any number of volumes and processes may share one directory.
type CacheConfig struct {
	Dir string // a full path; "" = no cache
	// Size limits the bytes in Dir. 0 = no cache if a chunkserver runs on this machine; otherwise
	// 10 GiB, or a tenth of the free space if that is less.
	Size int64
	// Helper returns a command that calls ServeCache in this program. nil = this process uses the
	// disk itself, and cannot exit while the disk hangs.
	Helper func() *exec.Cmd
}

// ServeCache uses the cache's disk for the parent process. Pass os.Args, and exit when it returns.
func ServeCache(args []string) error { return diskcache.Serve(args) }

// MeasureCache returns the bytes of this user's disk cache in dir.
func MeasureCache(dir string) (used int64, err error) { return diskcache.Measure(dir) }

// ClearCache deletes this user's disk cache in dir, and no other file. Volumes may be open.
func ClearCache(dir string) (freed int64, err error) { return diskcache.Clear(dir) }

// CacheStatus describes the disk cache of a volume. All numbers are bytes.
type CacheStatus struct {
	On      bool   `json:"on"`
	Dir     string `json:"dir"`
	Problem string `json:"problem"` // why the cache is off, or does not work fully; "" = it works
	Used    int64  `json:"used"`    // by all volumes that share Dir
	Limit   int64  `json:"limit"`   // less than CacheConfig.Size on a disk that is nearly full

	// These count from the start of this process.
	Hit     int64 `json:"hit"`     // read from the disk
	Missed  int64 `json:"missed"`  // read from the servers
	Stored  int64 `json:"stored"`  // written to the disk
	Dropped int64 `json:"dropped"` // not written, because the disk was too slow or has failed

	queued int64
}

// cacheSwitch turns the disk cache of a volume on and off.
type cacheSwitch struct {
	cfg     diskcache.Config
	current atomic.Pointer[diskcache.Cache] // nil = off
	listed  chan struct{}                   // closed once a list of servers has come, or none is needed
	endWait func()                          // closes listed

	mu      sync.Mutex
	started *diskcache.Cache // stays when the cache is turned off
	decided bool             // no list of servers changes current any more
}

func newCacheSwitch(cfg *Config, servers *client.Data) *cacheSwitch {
	const defaultMemory, least, most = 256 << 20, 2 << 20, 32 << 20
	c := cfg.Cache
	s := &cacheSwitch{listed: make(chan struct{}), cfg: diskcache.Config{Dir: c.Dir, Size: c.Size, Helper: c.Helper,
		Memory: min(max(cmp.Or(cfg.MemoryLimit, defaultMemory)/16, least), most), Line: servers.Line, Log: cfg.Log}}
	s.endWait = sync.OnceFunc(func() { close(s.listed) })
	if s.decided = c.Dir == ""; s.decided {
		s.endWait()
	}
	return s
}

// noteServers turns the cache on with the first list of chunkservers. Without a given size, it
// turns the cache off for good when one of them is local.
func (s *cacheSwitch) noteServers(list *wire.Servers) {
	defer s.endWait()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.decided {
		return
	}
	if s.decided = s.cfg.Size > 0; !s.decided {
		change, _ := list.Changes() // the client of the chunkservers reports a bad list
		var addrs []string
		for _, server := range change.GetServers() {
			addrs = append(addrs, server.Addr)
		}
		if len(addrs) == 0 {
			return
		}
		if s.decided = ownaddr.IsAmong(addrs); s.decided {
			s.current.Store(nil)
			return
		}
	}
	if s.started == nil {
		s.started = diskcache.New(s.cfg)
		s.current.Store(s.started)
	}
}

// awaitCache returns the cache. It waits for the first list of chunkservers, which a process that
// has taken a mount over gets only from the leader. Kind Unsupported if the cache is off.
func (s *cacheSwitch) awaitCache(ctx context.Context) (*diskcache.Cache, error) {
	select {
	case <-s.listed:
	case <-ctx.Done():
		return nil, lcfs.E("warm", lcfs.Interrupted, ctx.Err())
	}
	if c := s.current.Load(); c != nil {
		return c, nil
	}
	return nil, lcfs.Errorf("warm", lcfs.Unsupported, "the disk cache is off: %s", s.explainOff())
}

// explainOff says why the cache is off.
func (s *cacheSwitch) explainOff() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.cfg.Dir == "":
		return "the volume was mounted without one"
	case s.decided:
		return "a chunkserver runs on this machine"
	}
	return "the mount knows no chunkserver yet"
}

func (s *cacheSwitch) close() {
	defer s.endWait()
	s.mu.Lock()
	c := s.started
	s.started, s.decided = nil, true
	s.mu.Unlock()
	if c != nil {
		c.Close()
	}
}

// CacheStatus waits for the cache's disk for two seconds at most.
func (v *Volume) CacheStatus(ctx context.Context) CacheStatus {
	c := v.cache.current.Load()
	if c == nil {
		return CacheStatus{Dir: v.cache.cfg.Dir, Problem: v.cache.explainOff()}
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	usage, err := c.MeasureUsage(ctx)
	n := c.Counts()
	status := CacheStatus{On: true, Dir: v.cache.cfg.Dir, Used: usage.Used, Limit: usage.Limit,
		Hit: n.Hit, Missed: n.Missed, Stored: n.Stored, Dropped: n.Dropped, queued: n.Queued}
	if err = cmp.Or(err, c.Problem()); err != nil {
		status.Problem = err.Error()
	}
	return status
}
