package cli

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/sys/unix"
	"golang.org/x/term"
)

// ErrNoTerminal means that no person can type a passphrase.
var ErrNoTerminal = errors.New("there is no terminal to ask for the passphrase")

// AskAtTerminal asks for a passphrase, once for each prompt. It also works if stdin is a pipe, as
// for an invitation.
func AskAtTerminal(ctx context.Context, prompts ...string) (string, error) {
	if CanAsk() {
		return askHidden(ctx, os.Stdin, prompts)
	}
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return "", ErrNoTerminal
	}
	defer tty.Close()
	front, _ := unix.IoctlGetUint32(int(tty.Fd()), unix.TIOCGPGRP)
	if int(front) != unix.Getpgrp() || !term.IsTerminal(int(os.Stderr.Fd())) {
		return "", ErrNoTerminal
	}
	return askHidden(ctx, tty, prompts)
}

// ReadPassphraseFile returns the first line of a file or a pipe. Spaces belong to the passphrase.
func ReadPassphraseFile(ctx context.Context, path string) (string, error) {
	const limit = 4096 // as for a line at a terminal
	line, err := UntilInterrupted(ctx, func() (string, error) {
		f, err := os.Open(path)
		if err != nil {
			return "", err
		}
		defer f.Close()
		return bufio.NewReader(io.LimitReader(f, 2*limit)).ReadString('\n')
	})
	switch line = strings.TrimRight(strings.TrimPrefix(line, "\uFEFF"), "\r\n"); {
	case err != nil && err != io.EOF:
	case line == "":
		err = errors.New("the first line is empty")
	case len(line) > limit:
		err = fmt.Errorf("the first line has more than %d bytes", limit)
	case strings.Contains(line, "\x00") || !utf8.ValidString(line):
		err = errors.New("the first line is no text in UTF-8") // random bytes may have an early line end
	default:
		return line, nil
	}
	return "", Fail("read the passphrase in "+path, WithoutPath(err), "give a file whose first line is the passphrase")
}
