package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"

	"github.com/spf13/cobra"
)

// Exit statuses. Scripts rely on them.
const (
	exitFailure  = 1
	exitUsage    = 2
	exitDegraded = 3
	exitDamaged  = 4
	exitLeft     = 5
)

// failure is an error as a person sees it: one line `lcfs: WHAT: WHY; REMEDY`.
type failure struct {
	what, why, remedy string
	status            int
	cause             error
}

func (f *failure) Error() string {
	s := f.what
	if f.why != "" {
		s += ": " + f.why
	}
	if f.remedy != "" {
		s += "; " + f.remedy
	}
	return s
}

func (f *failure) Unwrap() error { return f.cause }

// misused returns the error for an invalid command line.
func misused(cmd *cobra.Command, format string, args ...any) error {
	path := cmd.CommandPath()
	what := strings.TrimPrefix(path, "lcfs ")
	if !cmd.HasParent() { // the message begins with the program's name already
		what = "command line"
	}
	return &failure{what: what, why: fmt.Sprintf(format, args...), remedy: "see '" + path + " --help'",
		status: exitUsage}
}

func innermost(err error) error {
	for {
		next := errors.Unwrap(err)
		if next == nil {
			return err
		}
		err = next
	}
}

// fail wraps err in a failure: what names the attempted action, and remedy the way out. If err
// already ends in "; REMEDY", that remedy wins, because it comes from nearer the fault.
func fail(what string, err error, remedy string) error {
	if err == nil {
		return nil
	}
	var f *failure
	if errors.As(err, &f) {
		return f
	}
	why := reason(err)
	switch {
	case interrupted(err) || strings.Contains(why, "; "):
		remedy = ""
	case remedy == "":
		remedy = remedyFor(err)
	}
	return &failure{what: what, why: why, remedy: remedy, status: exitFailure, cause: err}
}

// withoutPath strips the path from err, for messages that already name the file.
func withoutPath(err error) error {
	var e *fs.PathError
	if errors.As(err, &e) {
		return e.Err
	}
	return err
}

// oneLine returns the text of err for a terminal. The text may have names that other users chose.
func oneLine(err error) string { return printable(strings.Join(strings.Fields(err.Error()), " ")) }

// report prints err, if there is one, and returns the exit status.
func report(w io.Writer, err error) int {
	if err == nil {
		return 0
	}
	if line := oneLine(err); line != "" {
		fmt.Fprintln(w, "lcfs: "+line)
	}
	var f *failure
	if errors.As(err, &f) && f.status != 0 {
		return f.status
	}
	return exitFailure
}
