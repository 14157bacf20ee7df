package servercmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/pkg/disk"
)

// ownerChange implements --hand-to: instead of running, the server gives its directories to the
// user of a service. The service then finds no files that only root can use.
type ownerChange struct {
	to   string
	used func(dir string) bool // reports whether dir holds a server's data
	// isNew reports whether the server will take dir as a new disk. nil means isEmptyDisk.
	isNew func(dir string) bool
	// known reports whether the user owned the directories when a server last ran there. If so,
	// only the folders need a check, not the many chunk files. nil means never.
	known func(dirs []string, uid int) bool
}

func (h *ownerChange) declareFlag(cmd *cobra.Command) {
	cmd.Flags().StringVar(&h.to, "hand-to", "",
		"give the data directories to this user and exit, so that a service can run the server as this user")
}

// lookUpUser looks up the user who receives the data.
func (h *ownerChange) lookUpUser() (uid, gid int, err error) {
	to, err := user.Lookup(h.to)
	if err != nil {
		return 0, 0, cli.Fail("give the data to "+h.to, err, "name a user of this machine")
	}
	uid, _ = strconv.Atoi(to.Uid) // numbers, on Linux
	gid, _ = strconv.Atoi(to.Gid)
	return uid, gid, nil
}

// createParentDirs creates the missing parents of a new server's directories, readable by all
// users. It runs before any other step, and refuses a user who does not exist.
func (h *ownerChange) createParentDirs(begun bool, dirs ...string) error {
	if h.to != "" {
		if _, _, err := h.lookUpUser(); err != nil {
			return err
		}
	}
	for _, dir := range dirs {
		dir = filepath.Dir(dir)
		if _, err := os.Stat(dir); err == nil || h.to == "" || !begun {
			continue
		}
		if err := errors.Join(os.MkdirAll(dir, 0o755), os.Chmod(dir, 0o755)); err != nil { // regardless of the umask
			return cli.Fail("make "+dir, cli.WithoutPath(err), "")
		}
	}
	return nil
}

// chownDirs gives the user each directory that holds a server's data or is a new disk. For a new
// server it also prints the next steps.
func (h *ownerChange) chownDirs(cmd *cobra.Command, begun bool, dirs ...string) error {
	uid, gid, err := h.lookUpUser()
	if err != nil {
		return err
	}
	given := false
	known := h.known != nil && h.known(dirs, uid)
	for _, dir := range slices.Backward(dirs) { // 0.5 has the file that known checks only in the first one
		var err error
		switch {
		case h.used(dir):
			err = chownTree(dir, uid, gid, known)
		case h.isNewDisk(dir):
			err = h.giveNewDisk(dir, uid, gid)
		default:
			continue // the server will report the problem with this directory
		}
		hasOtherDisks := len(dirs) > 1 && !begun
		if err != nil && hasOtherDisks && !errors.Is(err, fs.ErrPermission) {
			// the disk may have failed, and the server then runs on the others
			cmd.PrintErrf("%s was not given to %s: %v\n", dir, h.to, err)
			continue
		} else if err != nil {
			return cli.Fail("give the data to "+h.to, err, "run this as root")
		}
		given = true
	}
	if !given { // no failure: a unit runs this before each start, and the server reports more
		cmd.PrintErrf("Nothing was given to %s: no data of a %s is in %s\n", h.to, cmd.Name(), strings.Join(dirs, ", "))
	}
	if begun {
		h.printNextSteps(cmd)
	}
	return nil
}

func (h *ownerChange) isNewDisk(dir string) bool {
	if h.isNew != nil {
		return h.isNew(dir)
	}
	return isEmptyDisk(dir)
}

// giveNewDisk gives the user an empty directory, and first makes it if the new disk lacks it.
func (h *ownerChange) giveNewDisk(dir string, uid, gid int) error {
	if err := h.createParentDirs(true, dir); err != nil {
		return err
	}
	if err := disk.MkdirAll(dir); err != nil {
		return err
	}
	return chownTree(dir, uid, gid, false)
}

const lostFound = "lost+found" // root keeps it, for fsck

// isEmptyDisk reports whether an empty disk is mounted at dir. Any other empty directory may be the
// mount point of a missing disk, and a server creates nothing there.
func isEmptyDisk(dir string) bool {
	var its, above syscall.Stat_t
	if errors.Join(syscall.Stat(dir, &its), syscall.Stat(filepath.Dir(dir), &above)) != nil || its.Dev == above.Dev {
		return false
	}
	entries, err := os.ReadDir(dir)
	return err == nil && !slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() != lostFound })
}

// chownTree changes the owner of everything in dir. The new owner may have had access before, so
// chownTree follows no symbolic link and skips files with several hard links: they could lead
// outside dir. If known is set, chownTree skips the content of chunk folders that the user owns.
func chownTree(dir string, uid, gid int, known bool) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return fs.WalkDir(root.FS(), ".", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if path == lostFound {
			return fs.SkipDir
		}
		f, err := root.OpenFile(path, unix.O_PATH|unix.O_NOFOLLOW, 0) // by descriptor: the name may be replaced
		if err != nil {
			return err
		}
		defer f.Close()
		var is unix.Stat_t
		if err := unix.Fstat(int(f.Fd()), &is); err != nil {
			return &fs.PathError{Op: "stat", Path: path, Err: err}
		}
		if int(is.Uid) == uid && int(is.Gid) == gid {
			if inChunks, _ := filepath.Match("chunks/*", path); known && inChunks && d.IsDir() {
				return fs.SkipDir
			}
			return nil
		} else if !d.IsDir() && is.Nlink > 1 {
			return nil
		}
		if err := unix.Fchownat(int(f.Fd()), "", uid, gid, unix.AT_EMPTY_PATH); err != nil {
			return &fs.PathError{Op: "chown", Path: path, Err: err}
		}
		return nil
	})
}

// printNextSteps prints how to start the service, and the flags of this command that the service
// needs in the configuration file.
func (h *ownerChange) printNextSteps(cmd *cobra.Command) {
	file, path, _ := settings.ReadConfig(cmd) // settings.Configure has already refused a broken file
	var missing string
	cmd.Flags().Visit(func(f *pflag.Flag) {
		value := f.Value.String()
		if f.Value.Type() == "stringSlice" {
			value = strings.TrimSuffix(strings.TrimPrefix(value, "["), "]")
		}
		if !settings.CommandLineOnly[f.Name] && !slices.Contains(firstStartFlags, f.Name) &&
			settings.FlagValueOf(file[f.Name]) != value {
			missing += fmt.Sprintf("  lcfs-%s.%s = %q\n", cmd.Name(), f.Name, value)
		}
	})
	if missing != "" {
		cmd.PrintErrf("The service needs these settings, too; put them at the top of %s:\n%s", path, missing)
	}
	cmd.PrintErrf("All is ready, and belongs to %s. Start the service:\n  systemctl enable --now lcfs-%s\n", h.to, cmd.Name())
}

// firstStartFlags lists the flags that only the first start needs.
var firstStartFlags = []string{"join", "id", "replicas", "min-replicas"}
