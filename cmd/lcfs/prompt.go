package main

import (
	"context"
	"os"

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
