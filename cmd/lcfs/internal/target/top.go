package target

import (
	"errors"
	"fmt"
	"os"
	"strings"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
)

// FindTop returns the mount point that shows the whole mount around a path. Without a path, it
// chooses the mount of the working directory, or the only one. It sends no request to a mount.
func FindTop(path ...string) (string, error) {
	if len(path) > 0 {
		point, err := daemon.FindTop(path[0])
		if err != nil {
			return "", ExplainNoProcess(path[0], daemon.Request{}, err)
		}
		return point, nil
	}
	if point, err := daemon.FindTop("."); err == nil {
		return point, nil
	}
	switch tops := daemon.ListTops(); len(tops) {
	case 0:
		return "", cli.Fail("find the mount", errors.New("this machine has no mount of lcfs"),
			"run this on the machine of the slow program; 'lcfs status' lists the mounts")
	case 1:
		return tops[0], nil
	default:
		return "", cli.Fail("find the mount", fmt.Errorf("this machine has %d mounts", len(tops)),
			"name one of "+strings.Join(cli.QuoteAll(tops), ", "))
	}
}

// ExplainRefusedQuery returns the error for a mount that refuses this user's query with EACCES.
func ExplainRefusedQuery(what, point string) error {
	if owner := daemon.Points()[point]; owner != os.Geteuid() && owner != 0 {
		return NoAnswerError(point, point)
	}
	return cli.Fail(what, errors.New("the mount is closed to this user, or to this container"),
		"run this as root, beside the mount's process")
}
