package chunkservers

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/wait"
)

// TestStallRepeatsPing: a ping that has failed during a stall of the leader does not let a copy in.
func TestStallRepeatsPing(t *testing.T) {
	c := newCrowd(t, 1)
	defer c.machine.Close()
	synctest.Test(t, func(t *testing.T) {
		c.begin(t.Context(), 1, new(sync.WaitGroup))
		defer c.leads.Stop()
		c.leads.Go(c.leads.WatchStalls)
		synctest.Wait()
		pings := 0
		c.all.cfg.Network.Dialer = func(context.Context, string) (net.Conn, error) {
			if pings++; pings == 1 {
				wait.FeignStall(time.Minute)
			}
			return nil, io.EOF
		}
		newcomer := &Stream{all: c.all, id: "chunkserver-0000", process: process{number: 2, addr: "127.0.0.1:1"}}
		if _, err := newcomer.admitProcess(t.Context(), "127.0.0.1:10000"); err != nil || pings != 2 {
			t.Errorf("after %d pings, the newcomer gets %v", pings, err)
		}
	})
}
