package lcfs

import (
	"errors"
	"fmt"
)

// remedyError is a cause together with the action that gets a person out of it.
type remedyError struct {
	cause  error
	remedy string
}

func (e *remedyError) Error() string { return e.cause.Error() + "; " + e.remedy }

func (e *remedyError) Unwrap() error { return e.cause }

// WithRemedy adds a remedy to err: a command or an action for the person who reads the error. The
// text of the result is "ERR; REMEDY". WithRemedy returns nil if err is nil.
func WithRemedy(err error, format string, args ...any) error {
	if err == nil {
		return nil
	}
	return &remedyError{err, fmt.Sprintf(format, args...)}
}

// WithRemedy returns a copy of e whose cause has a remedy. A missing cause becomes e's Kind.
func (e *Error) WithRemedy(format string, args ...any) *Error {
	c := *e
	if c.Err == nil {
		c.Err = c.Kind
	}
	c.Err = WithRemedy(c.Err, format, args...)
	return &c
}

// RemedyOf returns the outermost remedy in err's chain, or "" if there is none.
func RemedyOf(err error) string {
	if e, ok := errors.AsType[*remedyError](err); ok {
		return e.remedy
	}
	return ""
}
