package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/term"

	"lcfs/pkg/platform"
	"lcfs/pkg/units"
)

// ProgressLine is a line on the terminal that a command redraws. Without a terminal it shows
// nothing.
type ProgressLine struct{ w io.Writer }

// NewProgressLine returns the line that is drawn on w, which stands for the standard error.
func NewProgressLine(w io.Writer) ProgressLine {
	if !term.IsTerminal(int(os.Stderr.Fd())) || !platform.EnableEscapes(os.Stderr) {
		w = io.Discard
	}
	return ProgressLine{w}
}

// Show replaces the text of the line.
func (l ProgressLine) Show(format string, args ...any) {
	fmt.Fprintf(l.w, "\r"+format+"\x1b[K", args...)
}

// Clear empties the line for other output.
func (l ProgressLine) Clear() { l.Show("") }

// ShowProgress shows a line on a terminal, and renews it every second until end is called. An
// empty line leaves the terminal as it is.
func ShowProgress(ctx context.Context, warn io.Writer, line func() string) (end func()) {
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		tick := time.NewTicker(time.Second)
		defer tick.Stop()
		for shown := NewProgressLine(warn); ; {
			select {
			case <-tick.C:
				if text := line(); text != "" {
					shown.Show("%s", text)
				}
			case <-ctx.Done():
				shown.Clear()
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
	return ", " + units.RoughDuration(time.Duration(float64(took)/float64(done)*float64(all-done))) + " left"
}
