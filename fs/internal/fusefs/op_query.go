package fusefs

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

// A query is an extended attribute that each file of a mount answers, and no listing shows. Its
// value is empty for success, and otherwise the text of an error. Unlike an ioctl, a query needs no
// open file, and the kernel checks no permission for the namespace "system". So a query reaches a
// mount that cannot read its own top directory. op_top.go has the queries with other values.
const (
	QueryHealth = "system.lcfs.health" // Config.CheckHealth
	QueryFlush  = "system.lcfs.flush"  // Config.Flush
	QueryRest   = "system.lcfs.rest"   // Config.Rest
)

const maxQueryAnswer = 1024 // bytes

func (fs *filesystem) answerQuery(r *request, name string) error {
	var err error
	switch name {
	case QueryHealth:
		err = fs.checkHealth()
	case QueryRest:
		fs.putToRest(r.call)
	default:
		if err = fs.syncer.writeBack(r.call, r.conn); err == nil {
			err = fs.flushAll(r.call)
		}
	}
	switch {
	case err == nil:
		return r.answerXattr(nil, nil)
	case lcfs.KindOf(err) == lcfs.Interrupted:
		return err
	}
	text := []byte(err.Error())
	return r.answerXattr(text[:min(len(text), maxQueryAnswer)], nil)
}

// Query sends a query to the mount that contains path. Kind Unavailable: the mount has answered
// with an error. Other errors are those of the
// kernel.
func Query(path, name string) error {
	text := make([]byte, maxQueryAnswer)
	switch n, err := getValue(path, name, text); {
	case err != nil:
		return &os.PathError{Op: "ask the mount at", Path: path, Err: err}
	case n > 0:
		return lcfs.E("mount", lcfs.Unavailable, errors.New(string(text[:n])))
	}
	return nil
}

func getValue(path, name string, value []byte) (n int, err error) {
	for {
		if n, err = unix.Lgetxattr(path, name, value); err != unix.EINTR {
			return n, err
		}
	}
}
