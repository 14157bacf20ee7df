package main

import (
	"context"
	"net"
	"slices"
	"time"
)

// answering returns the masters that accept a connection, in their order, or all if none does. It
// waits half a second longer than the quickest master takes. So a machine that is off, or a closed
// port, does not use up the patience of a command.
func answering(ctx context.Context, masters []string) []string {
	if len(masters) < 2 {
		return masters
	}
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	results := make(chan string)
	for _, addr := range masters {
		go func() {
			conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
			if err != nil {
				results <- ""
				return
			}
			conn.Close()
			results <- addr
		}()
	}
	var open []string
	for range masters {
		if addr := <-results; addr != "" {
			open = append(open, addr)
			defer time.AfterFunc(500*time.Millisecond, cancel).Stop()
		}
	}
	if len(open) == 0 {
		return masters
	}
	return slices.DeleteFunc(slices.Clone(masters), func(addr string) bool { return !slices.Contains(open, addr) })
}
