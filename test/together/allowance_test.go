package together

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// crammed is a project whose attributes take its whole allowance. It has no regular file, so the
// model need not know it.
var crammed = areas[0] + "/crammed"

// addAttribute adds 64 KiB to the metadata of crammed.
func addAttribute(mount string, n int) error {
	dir := filepath.Join(mount, crammed, fmt.Sprint(n/10))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	return unix.Setxattr(dir, fmt.Sprint("user.", n), make([]byte, 64<<10), 0)
}

// mostAttributes is how many of them fit into the allowance for a quota of 1 MiB.
const mostAttributes = 79

// useUpAllowance makes crammed anew, and leaves it for the next actions to meet.
func (r *rig) useUpAllowance() {
	mount := r.anyMount()
	r.removeAll(crammed)
	r.lcfs("project", "create", "--quota", "1M", filepath.Join(mount, crammed))
	for n := range mostAttributes {
		r.Must(addAttribute(mount, n))
	}
	r.lcfs("sync", mount)
	r.checkAllowance(r.anyMount())
}

// checkAllowance checks that crammed, if it exists, has room for its attributes and for no more.
func (r *rig) checkAllowance(mount string) {
	const last = mostAttributes - 1
	err := unix.Removexattr(filepath.Join(mount, crammed, fmt.Sprint(last/10)), fmt.Sprint("user.", last))
	if errors.Is(err, unix.ENOENT) {
		return
	}
	r.Must(errors.Join(err, addAttribute(mount, last)))
	if err := addAttribute(mount, last+1); !errors.Is(err, unix.EDQUOT) {
		r.Fatalf("an attribute beyond the allowance: %v", err)
	}
}
