package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/term"
)

// ShowProgress shows a line on a terminal, and renews it every second until end is called.
func ShowProgress(ctx context.Context, warn io.Writer, line func() string) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for terminal := term.IsTerminal(int(os.Stderr.Fd())); terminal; {
			select {
			case <-tick.C:
				fmt.Fprintf(warn, "\r%s\x1b[K", line())
			case <-ctx.Done():
				fmt.Fprint(warn, "\r\x1b[K")
				return
			}
		}
	}()
	return func() {
		cancel()
		<-ended
	}
}

// DescribeTimeLeft estimates the time left from the progress so far. It returns "" in the first
// seconds, when an estimate would be unreliable.
func DescribeTimeLeft(took time.Duration, done, all uint64) string {
	if took < 3*time.Second || done == 0 || done >= all {
		return ""
	}
	return ", " + RoughDuration(time.Duration(float64(took)/float64(done)*float64(all-done))) + " left"
}

// Patience is how long a command looks for a cluster.
const Patience = 15 * time.Second

func WithPatience(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, Patience)
}
