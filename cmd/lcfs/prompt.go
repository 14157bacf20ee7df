package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"
)

// readHidden reads a line from the terminal without showing it.
func readHidden(ctx context.Context) (string, error) {
	fd := int(os.Stdin.Fd())
	before, err := term.GetState(fd)
	if err != nil {
		return "", err
	}
	defer func() { _ = term.Restore(fd, before) }() // after Ctrl-C, the terminal must echo again
	return untilInterrupted(ctx, func() (string, error) {
		b, err := term.ReadPassword(fd)
		return string(b), err
	})
}

// agrees asks a question, and reports whether the person at the terminal answers yes.
func agrees(ctx context.Context, w io.Writer, question string) bool {
	fmt.Fprint(w, question+" [y/N] ")
	answer, err := untilInterrupted(ctx, func() (string, error) { return bufio.NewReader(os.Stdin).ReadString('\n') })
	if err != nil {
		fmt.Fprintln(w)
	}
	answer = strings.ToLower(strings.TrimSpace(answer))
	return answer == "y" || answer == "yes"
}

// untilInterrupted returns the result of read, which waits for a person, or ctx's error after
// Ctrl-C. A read from a terminal cannot be cancelled: its goroutine ends with the process.
func untilInterrupted(ctx context.Context, read func() (string, error)) (string, error) {
	var text string
	done := make(chan error, 1)
	go func() {
		var err error
		text, err = read()
		done <- err
	}()
	select {
	case err := <-done:
		return text, err
	case <-ctx.Done():
		return "", ctx.Err()
	}
}
