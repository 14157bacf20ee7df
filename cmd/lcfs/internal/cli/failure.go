package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/pkg/lcfs"
)

// Exit statuses. Scripts rely on them.
const (
	ExitFailure  = 1
	ExitUsage    = 2
	ExitDegraded = 3
	ExitDamaged  = 4
	ExitLeft     = 5
)

// ErrNothingOfUser is the cause of a failure to find any key, mount or master of this user. It has
// the kind NotFound.
var ErrNothingOfUser = fmt.Errorf("this user has nothing: %w", lcfs.NotFound)

// Failure is an error as a person sees it: one line `lcfs: WHAT: WHY; REMEDY`.
type Failure struct {
	What, Why, Remedy string
	Status            int
	Cause             error
}

func (f *Failure) Error() string {
	s := f.What
	if f.Why != "" {
		s += ": " + f.Why
	}
	if f.Remedy != "" {
		s += "; " + f.Remedy
	}
	return s
}

func (f *Failure) Unwrap() error { return f.Cause }

// Fail wraps err in a failure: what names the attempted action, and remedy the way out. If err
// already has a remedy, that one wins, because it comes from nearer the fault.
func Fail(what string, err error, remedy string) error {
	if err == nil {
		return nil
	}
	if f, ok := errors.AsType[*Failure](err); ok {
		return f
	}
	why, own := splitReason(err)
	switch {
	case IsInterrupted(err) || own != "":
		remedy = own
	case remedy == "":
		remedy = remedyFor(err)
	}
	return &Failure{What: what, Why: why, Remedy: remedy, Status: ExitFailure, Cause: err}
}

// UsageError returns the error for an invalid command line.
func UsageError(cmd *cobra.Command, format string, args ...any) error {
	return wrapUsageError(cmd, nil, format, args...)
}

// RefuseValue is UsageError for the value of an option, whose parser has given the reason and the
// remedy.
func RefuseValue(cmd *cobra.Command, option string, err error) error {
	why, remedy := splitReason(err)
	return &Failure{What: NameOf(cmd), Why: "--" + option + ": " + why,
		Remedy: cmp.Or(remedy, "see '"+cmd.CommandPath()+" --help'"), Status: ExitUsage, Cause: err}
}

func wrapUsageError(cmd *cobra.Command, cause error, format string, args ...any) error {
	what := NameOf(cmd)
	if !cmd.HasParent() { // the message begins with the program's name already
		what = "command line"
	}
	return &Failure{What: what, Why: fmt.Sprintf(format, args...), Remedy: "see '" + cmd.CommandPath() + " --help'",
		Status: ExitUsage, Cause: cause}
}

// NameOf returns the words of a command behind the program's name, such as "key add".
func NameOf(cmd *cobra.Command) string { return strings.TrimPrefix(cmd.CommandPath(), "lcfs ") }

// InnermostError returns the end of the chain of errors that err wraps.
func InnermostError(err error) error {
	for {
		next := errors.Unwrap(err)
		if next == nil {
			return err
		}
		err = next
	}
}

// WithoutPath strips the path from err, for messages that already name the file.
func WithoutPath(err error) error {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err
	}
	return err
}

// OneLine returns the text of err for a terminal. The text may have names that other users chose.
func OneLine(err error) string { return EscapeMessage(strings.Join(strings.Fields(err.Error()), " ")) }

// secret matches tokens, invitations and secret keys, which a user may type in the wrong place.
var secret = regexp.MustCompile(`(?i)(lcfs(?:invite)?\d-|AGE-SECRET-KEY-)[a-z0-9]{24,}`)

// Report prints err, if there is one, and returns the exit status.
func Report(w io.Writer, err error) int {
	if err == nil {
		return 0
	}
	if line := OneLine(err); line != "" {
		fmt.Fprintln(w, "lcfs: "+secret.ReplaceAllString(line, "${1}…"))
	}
	var f *Failure
	if errors.As(err, &f) && f.Status != 0 {
		return f.Status
	}
	return ExitFailure
}
