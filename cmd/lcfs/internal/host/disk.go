package host

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

// User is the account under which the services run.
const User = "lcfs"

// hidden lists the directories that the units hide from the services, or make read-only.
var hidden = []string{"/home", "/root", "/run/user", "/tmp", "/var/tmp", "/usr", "/boot", "/efi", "/etc", "/dev"}

// Disk describes the filesystem on which a directory is, or will be.
type Disk struct {
	Device uint64
	Free   uint64 // bytes
	InRAM  bool   // a restart of the machine empties it
}

// CheckDisk refuses a directory in which a service could not keep its data. The directory and some
// of its parents may be missing.
func CheckDisk(dir string) (Disk, error) {
	present := dir
	real, err := filepath.EvalSymlinks(present)
	for errors.Is(err, fs.ErrNotExist) && present != "/" {
		present = filepath.Dir(present)
		real, err = filepath.EvalSymlinks(present)
	}
	if err != nil {
		return Disk{}, err
	}
	for _, place := range hidden {
		if strings.HasPrefix(real+"/", place+"/") {
			return Disk{}, lcfs.WithRemedy(fmt.Errorf("the services may not write below %s", place),
				"choose a directory elsewhere, such as /srv/lcfs")
		}
	}
	if present == dir {
		err = checkSearchable(filepath.Dir(real)) // the service gets dir itself
	} else {
		err = checkSearchable(real)
	}
	if err != nil {
		return Disk{}, err
	}
	if err := unix.Access(real, unix.W_OK); err != nil {
		return Disk{}, lcfs.WithRemedy(fmt.Errorf("%s: %w", real, err),
			"choose a directory on a disk that can be written")
	}
	var file unix.Stat_t
	var st unix.Statfs_t
	if err := errors.Join(unix.Stat(real, &file), unix.Statfs(real, &st)); err != nil {
		return Disk{}, err
	}
	return Disk{Device: file.Dev, Free: uint64(disk.SpaceOf(st).Free), InRAM: st.Type == unix.TMPFS_MAGIC}, nil
}

// checkSearchable refuses a directory through which User cannot pass.
func checkSearchable(dir string) error {
	account, err := user.Lookup(User)
	if err != nil {
		return lcfs.WithRemedy(err, "run 'useradd --system --user-group %s'", User)
	}
	for ; dir != "/"; dir = filepath.Dir(dir) {
		info, err := os.Stat(dir)
		if err != nil {
			return err
		}
		owner, search := info.Sys().(*syscall.Stat_t), fs.FileMode(0o001)
		if strconv.Itoa(int(owner.Uid)) == account.Uid {
			search = 0o100
		} else if strconv.Itoa(int(owner.Gid)) == account.Gid {
			search = 0o010
		}
		if info.Mode()&search == 0 {
			return lcfs.WithRemedy(fmt.Errorf("the user %s may not enter %s", User, dir),
				"run 'chmod a+x %s', or choose another directory", dir)
		}
	}
	return nil
}
