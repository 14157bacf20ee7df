package topcmd

import (
	"context"
	"io"
	"os"
	"os/signal"
	"strings"

	"golang.org/x/sys/unix"
	"golang.org/x/term"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/top"
)

// Control sequences of xterm.
const (
	enterScreen = "\x1b[?1049h\x1b[?25l\x1b[?7l" // the other screen, without cursor and line wrap
	leaveScreen = "\x1b[?7h\x1b[?25h\x1b[?1049l"
	clearScreen = "\x1b[H\x1b[J"

	ctrlC, ctrlD = 3, 4
)

func isTerminal(w io.Writer) bool { return sizeOf(w) != unlimited && os.Getenv("TERM") != "dumb" }

// sizeOf returns the size of a terminal, and unlimited for other writers.
func sizeOf(w io.Writer) size {
	f, ok := w.(*os.File)
	if !ok {
		return unlimited
	}
	width, height, err := term.GetSize(int(f.Fd()))
	if err != nil {
		return unlimited
	}
	if width == 0 || height == 0 { // a serial line has no size
		return size{80, 24}
	}
	return size{width, height}
}

// showOnScreen draws each sample over the previous one, until the user quits.
func showOnScreen(ctx context.Context, w io.Writer, point string) error {
	ctx, quit := context.WithCancel(ctx)
	defer quit()
	if cooked, err := term.MakeRaw(int(os.Stdin.Fd())); err == nil {
		defer term.Restore(int(os.Stdin.Fd()), cooked)
		go awaitQuitKey(quit)
	}
	resized := make(chan os.Signal, 1)
	signal.Notify(resized, unix.SIGWINCH)
	defer signal.Stop(resized)
	reports, ended := make(chan *top.Report), make(chan error)
	go func() {
		ended <- showEach(ctx, point, func(r *top.Report) error {
			reports <- r
			return nil
		})
	}()
	io.WriteString(w, enterScreen+clearScreen+"Watching "+cli.Escape(point)+" for 2 seconds. Press q to quit.")
	defer io.WriteString(w, leaveScreen)
	var last *top.Report
	for {
		select {
		case err := <-ended:
			return err
		case last = <-reports:
		case <-resized:
		}
		if last != nil {
			io.WriteString(w, clearScreen+strings.Join(layOut(last, sizeOf(w)), "\r\n"))
		}
	}
}

func awaitQuitKey(quit func()) {
	defer quit()
	key := make([]byte, 1)
	for {
		if _, err := os.Stdin.Read(key); err != nil {
			return
		}
		switch key[0] {
		case 'q', 'Q', ctrlC, ctrlD:
			return
		}
	}
}
