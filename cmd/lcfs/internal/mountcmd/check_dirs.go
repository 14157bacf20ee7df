package mountcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/settings"
)

// checkWritableDir refuses a path that is not a writable directory and cannot be created as one.
func checkWritableDir(dir, flag string) error {
	for at := dir; ; at = filepath.Dir(at) {
		info, err := os.Stat(at)
		if errors.Is(err, os.ErrNotExist) && at != filepath.Dir(at) {
			continue
		}
		if err == nil && !info.IsDir() {
			err = unix.ENOTDIR
		}
		if err == nil {
			err = unix.Access(at, unix.W_OK|unix.X_OK)
		}
		remedy := "choose a directory that you may write to with " + flag
		if at == dir && err == unix.EROFS {
			remedy = "make its disk writable, or copy it to another disk with 'cp -a', and give the copy with " + flag
		}
		return cli.Fail("use "+dir, cli.WithoutPath(err), remedy)
	}
}

// refuseNestedDirs refuses a mount point inside the data directory, and the reverse: the filesystem
// would contain itself.
func refuseNestedDirs(point, data string) error {
	data = settings.ResolveLinks(data)
	_, inside := daemon.Below(data, point)
	if _, around := daemon.Below(point, data); inside || around {
		return cli.Fail("mount at "+point, fmt.Errorf("the data directory %s lies in the same place", data),
			"choose a mount point and a --data-dir of which neither is in the other")
	}
	return nil
}

// makeMountPoint creates a missing directory in /mnt, /media or the home directory, and reports
// whether it did. Any other missing path, and a bare word, is more likely a mistake.
func makeMountPoint(path string) bool {
	parent := filepath.Dir(filepath.Clean(path))
	home, _ := os.UserHomeDir()
	parents := []string{"/mnt", "/media", filepath.Clean(home)}
	if caller, err := user.Lookup(os.Getenv("SUDO_USER")); err == nil { // the shell has expanded ~ for that user
		parents = append(parents, filepath.Clean(caller.HomeDir))
	}
	return filepath.IsAbs(path) && slices.Contains(parents, parent) && os.Mkdir(path, 0o755) == nil
}

var errMounted = errors.New("something is mounted there already")

// resolveMountPoint checks that something can be mounted at path, and returns the path that the
// kernel will show.
func resolveMountPoint(ctx context.Context, path string) (string, error) {
	bad := func(why error, remedy string) (string, error) { return "", cli.Fail("mount at "+path, why, remedy) }
	daemon.RemoveDead(ctx, path)
	real, err := filepath.EvalSymlinks(path)
	if errors.Is(err, unix.ENOTCONN) {
		return bad(errors.New("a mount whose process has died is still there"),
			"remove it with "+cli.QuoteCommand("umount -l", path)+" as root")
	}
	if err == nil {
		real, err = filepath.Abs(real)
	}
	if errors.Is(err, os.ErrNotExist) {
		if !cli.IsRoot() && checkWritableDir(path, "") != nil {
			return bad(cli.WithoutPath(err), adviseOwnDir(path))
		}
		return bad(cli.WithoutPath(err), "make the directory first: mkdir -p "+cli.QuoteForShell(path))
	}
	if err != nil {
		if why := mountErrorAt(ctx, path); why != nil {
			return bad(why, "unmount it, or choose another directory")
		}
		return bad(cli.WithoutPath(err), "choose another directory")
	}
	info, err := os.Stat(real)
	if err != nil {
		return bad(cli.WithoutPath(err), "choose a directory that can be read")
	}
	if !info.IsDir() {
		return bad(errors.New("not a directory"), "choose a directory")
	}
	if !utf8.ValidString(real) { // the masters and the control socket carry it as text
		return bad(errors.New("the path is no text in UTF-8"), "choose another directory")
	}
	if slices.Contains(daemon.Places(), real) {
		return bad(errMounted, "it is a volume of lcfs, so use it as it is, or unmount it first")
	}
	if daemon.Mounted(real) {
		return bad(errMounted, "unmount it first, or choose another directory")
	}
	return real, nil
}

// checkOwnMountPoint refuses a directory at which a user other than root may not mount.
func checkOwnMountPoint(point string) error {
	if info, err := os.Stat(point); err == nil && daemon.IsClosedDir(info) {
		return nil
	}
	return unix.Access(point, unix.W_OK)
}

// adviseOwnDir says how a user other than root gets a mount point at path.
func adviseOwnDir(path string) string {
	return "choose a directory that is yours, such as ~/data, or make this one with " +
		cli.QuoteCommand(fmt.Sprintf("sudo install -d -o %d", os.Geteuid()), path)
}

// mountErrorAt returns the error with which an lcfs mount at path refuses requests. It returns nil
// if there is no such mount, or the mount works.
func mountErrorAt(ctx context.Context, path string) error {
	p, q, err := daemon.Serving(ctx, path)
	if err != nil {
		return nil
	}
	_, err = p.Info(ctx, q)
	return err
}

// warnOfHiddenFiles warns that a mount at point will hide the files in that directory.
func warnOfHiddenFiles(w io.Writer, point string) {
	if list := describeHiddenFiles(point); list != "" {
		fmt.Fprintf(w, "lcfs: %s is not empty: until you unmount, the mount hides the files there (%s); "+
			"to have them in the volume, unmount, move them elsewhere, mount, and move them here\n", point, list)
	}
}

// describeHiddenFiles names some of the files that a mount at point would hide, or returns "".
func describeHiddenFiles(point string) string {
	const named = 3
	if daemon.Automounted(point) { // reading the directory would trigger the mount
		return ""
	}
	dir, err := os.Open(point)
	if err != nil {
		return "" // the user could not see these files anyway
	}
	defer dir.Close()
	names, _ := dir.Readdirnames(1000)
	slices.Sort(names)
	list := strings.Join(cli.QuoteAll(names[:min(len(names), named)]), ", ")
	if len(names) > named {
		list += ", …"
	}
	return list
}
