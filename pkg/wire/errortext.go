package wire

import (
	"errors"
	"strings"

	"lcfs/pkg/lcfs"
)

// RemoteError returns the cause for an error of this kind that another process has sent as text.
// The result has the same text, and the sender's remedy for lcfs.RemedyOf.
func RemoteError(kind lcfs.Kind, text string) error {
	_, remedy, found := strings.Cut(trimOperations(text, kind), "; ")
	if !found {
		return errors.New(text)
	}
	return lcfs.WithRemedy(errors.New(strings.TrimSuffix(text, "; "+remedy)), "%s", remedy)
}

// Explain returns the two parts of err that a person needs, in whichever process err began: the
// innermost cause, without the chain of operations, and the remedy of that cause, or "". err must
// not be nil.
func Explain(err error) (reason, remedy string) {
	kind := lcfs.KindOf(err)
	for e, ok := asError(err); ok && e.Err != nil; e, ok = asError(err) {
		err = e.Err
	}
	if why := NoAnswer(err); why != "" {
		err = RemoteError(kind, why)
	}
	reason = trimOperations(err.Error(), kind)
	if remedy = lcfs.RemedyOf(err); remedy != "" {
		if i := strings.LastIndex(reason, "; "+remedy); i >= 0 {
			return reason[:i], reason[i+len("; "):] // a wrapper may have added words behind the remedy
		}
	}
	return reason, ""
}

// trimOperations returns the cause in the text of an lcfs.Error, "OP: KIND: CAUSE".
func trimOperations(text string, kind lcfs.Kind) string {
	if i := strings.LastIndex(text, kind.Error()+": "); i >= 0 {
		return text[i+len(kind.Error()+": "):]
	}
	if strings.HasSuffix(text, ": "+kind.Error()) { // an error without a cause
		return kind.Error()
	}
	return text
}
