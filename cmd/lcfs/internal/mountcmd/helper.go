package mountcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/pflag"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/settings"
)

// helpers maps the names under which mount(8) and umount(8) call this program, through links in
// /sbin, to functions that translate their arguments into those of lcfs. Nothing else differs.
var helpers = map[string]func(args []string) ([]string, error){
	"mount.lcfs": translateMountArgs, "mount.fuse.lcfs": translateMountArgs,
	"umount.lcfs": translateUmountArgs, "umount.fuse.lcfs": translateUmountArgs,
}

// Exit statuses of mount(8), which passes on the status of its helper.
const (
	mountMisused     = 1
	mountInterrupted = 8
	mountFailed      = 32
)

// helperPatience is how long a mount from /etc/fstab waits for masters that do not answer, as NFS
// mounts wait for their server. The network may come up late at boot, and the masters after a power
// cut.
const helperPatience = 2 * time.Minute

// TranslateHelperArgs translates os.Args if mount(8) or umount(8) has called this program. It
// returns a function that converts an exit status to the one that the caller expects.
func TranslateHelperArgs() (exit func(status int, interrupted bool) int) {
	arguments := helpers[filepath.Base(os.Args[0])]
	if arguments == nil {
		return func(status int, _ bool) int { return status }
	}
	completeEnvironment()
	args, err := arguments(os.Args[1:])
	if err != nil {
		cli.Report(os.Stderr, cli.Fail(filepath.Base(os.Args[0]), err, "see mount(8), and 'lcfs mount --help'"))
		os.Exit(mountMisused)
	}
	os.Args = append(os.Args[:1:1], args...)
	return func(status int, interrupted bool) int {
		switch {
		case status == 0:
			return 0
		case interrupted:
			return mountInterrupted
		case status == cli.ExitUsage:
			return mountMisused
		}
		return mountFailed
	}
}

// completeEnvironment restores the variables that mount(8) removes for users other than root.
func completeEnvironment() {
	if os.Getenv("PATH") == "" {
		_ = os.Setenv("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
	}
	if u, err := user.LookupId(strconv.Itoa(os.Getuid())); err == nil && os.Getenv("HOME") == "" {
		_ = os.Setenv("HOME", u.HomeDir)
	}
}

// translateMountArgs translates SPEC DIR [-sfnvrw] [-N NAMESPACE] [-t TYPE] [-o OPTIONS].
func translateMountArgs(args []string) ([]string, error) {
	f := pflag.NewFlagSet("mount", pflag.ContinueOnError)
	sloppy, fake := f.BoolP("sloppy", "s", false, ""), f.BoolP("fake", "f", false, "")
	readOnly := f.BoolP("read-only", "r", false, "")
	f.BoolP("rw", "w", false, "")
	options := f.StringArrayP("options", "o", nil, "")
	rest, verbose, err := parseHelperArgs(f, args)
	if err != nil {
		return nil, err
	}
	if len(rest) != 2 {
		return nil, errors.New("expected what to mount, and where")
	}
	spec := rest[0]
	if filepath.Base(spec) == settings.OwnCluster { // mount(8) expands the word to a path if such a file exists
		spec = settings.OwnCluster
	}
	masters, err := settings.MastersOf(spec)
	if err != nil {
		return nil, err
	}
	all := []string{"mount", "--source=" + spec, fmt.Sprint("--sloppy=", *sloppy), fmt.Sprint("--fake=", *fake),
		fmt.Sprint("--verbose=", verbose), fmt.Sprint("--wait=", helperPatience)}
	if len(masters) > 0 {
		all = append(all, "--master="+strings.Join(masters, ","))
	}
	for _, list := range *options {
		all = append(all, "--options="+list)
	}
	if *readOnly {
		all = append(all, "--options=ro")
	}
	return append(all, "--", rest[1]), nil
}

// translateUmountArgs translates DIR [-flnrv] [-N NAMESPACE] [-t TYPE]. An unmount that must not
// wait for the servers, which may be gone, is handed back to umount(8).
func translateUmountArgs(args []string) ([]string, error) {
	f := pflag.NewFlagSet("umount", pflag.ContinueOnError)
	force, lazy := f.BoolP("force", "f", false, ""), f.BoolP("lazy", "l", false, "")
	readOnly := f.BoolP("read-only", "r", false, "")
	rest, verbose, err := parseHelperArgs(f, args)
	if err != nil {
		return nil, err
	}
	if len(rest) != 1 {
		return nil, errors.New("expected one mount point")
	}
	if *force || *lazy || *readOnly || daemon.Bound(context.Background(), rest[0]) {
		return nil, execProgram("umount", append([]string{"--internal-only"}, args...)...)
	}
	return []string{"umount", fmt.Sprint("--verbose=", verbose), "--", rest[0]}, nil
}

// parseHelperArgs parses the arguments, including the flags that all helpers get. With -N it runs
// this program again through nsenter, because the kernel lets only a single-threaded process enter
// a mount namespace.
func parseHelperArgs(f *pflag.FlagSet, args []string) (rest []string, verbose bool, err error) {
	f.BoolP("no-mtab", "n", false, "")
	f.StringP("type", "t", "", "")
	f.BoolVarP(&verbose, "verbose", "v", false, "")
	namespace := f.StringP("namespace", "N", "", "")
	if err := f.Parse(args); err != nil {
		return nil, false, err
	}
	if *namespace != "" {
		var others []string // the arguments without -N
		for i := 0; i < len(args); i++ {
			if args[i] == "-N" {
				i++
			} else {
				others = append(others, args[i])
			}
		}
		return nil, false, execProgram("nsenter", append([]string{"--mount=" + *namespace, "--", os.Args[0]}, others...)...)
	}
	return f.Args(), verbose, nil
}

// execProgram replaces this process with another program. It returns only on failure.
func execProgram(name string, args ...string) error {
	path, err := exec.LookPath(name)
	if err != nil {
		return err
	}
	return syscall.Exec(path, append([]string{name}, args...), os.Environ())
}
