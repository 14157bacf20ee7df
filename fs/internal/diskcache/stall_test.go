package diskcache

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/client"
	"lcfs/pkg/wait"
)

// gatedDisk holds no bytes, and answers once the test closes the channel.
type gatedDisk struct{ answers chan struct{} }

func (d *gatedDisk) close() {}

func (d *gatedDisk) perform(_ request, p []byte) error {
	<-d.answers
	clear(p)
	return nil
}

// TestStallIsNoSlowDisk: the process stands still while a request is at the disk.
func TestStallIsNoSlowDisk(t *testing.T) {
	read := Read{Dst: make([]byte, 100), Fetch: func(uint32, []byte, func([]byte) error) error { return nil }}
	for name, call := range map[string]func(*Cache) error{
		"Read":  func(c *Cache) error { return c.Read(context.Background(), read) },
		"Touch": func(c *Cache) error { return c.Touch(context.Background(), Name{}) },
		"Holds": func(c *Cache) error { _, err := c.Holds(context.Background(), Name{}, nil); return err },
	} {
		test := func(t *testing.T) {
			d := &gatedDisk{make(chan struct{})}
			c := newCache(Config{Memory: 2 << 20, Line: func() client.Line { return client.Line{} },
				Log: slog.New(slog.DiscardHandler)}, d)
			defer c.Close()
			c.started.Store(true)
			result := make(chan error)
			go func() { result <- call(c) }()
			synctest.Wait()
			wait.FeignStall(time.Minute)
			time.Sleep(maxDelay / 4)
			during := c.Problem()
			close(d.answers)
			if err := <-result; during != nil || err != nil || c.Problem() != nil {
				t.Errorf("the call returns %v; the cache's problem is %v, and then %v", err, during, c.Problem())
			}
		}
		t.Run(name, func(t *testing.T) { synctest.Test(t, test) })
	}
}
