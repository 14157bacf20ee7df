package offsite

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// laptop is a machine with a local volume, or none yet.
type laptop struct {
	*testing.T
	dir, mnt string
	env      []string
}

func newLaptop(t *testing.T, env ...string) laptop {
	if why := cluster.Unavailable(); why != "" {
		t.Skip(why)
	}
	dir, err := os.MkdirTemp("", "lcfs-laptop-")
	l := laptop{t, dir, dir + "/mnt", slices.Concat(harness.EnvWithoutSettings(), env, []string{"TMPDIR=" + dir,
		"LCFS_CONFIG=" + dir + "/lcfs.toml", "LCFS_DATA_DIR=" + dir + "/data", "LCFS_STATE_DIR=" + dir + "/keys"})}
	l.must(err)
	harness.RunAtEnd(t, `umount -l "$0/mnt" 2>/dev/null
rm -rf --one-file-system "$0" /var/log/lcfs/mount-*"${0##*/}"-mnt.log`, dir)
	l.must(os.Mkdir(l.mnt, 0o700))
	l.must(os.WriteFile(dir+"/lcfs.toml", nil, 0o600))
	return l
}

func (l laptop) must(err error) {
	l.Helper()
	if err != nil {
		l.Fatal(err)
	}
}

// lcfs runs the program, which has to end with this status, and returns all that it says.
func (l laptop) lcfs(status int, args ...string) string {
	l.Helper()
	cmd := exec.Command("../../bin/lcfs", args...)
	cmd.Env, cmd.Stdin = l.env, strings.NewReader("passphrase\n")
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != status {
		l.Fatalf("lcfs %s: %v, want status %d:\n%s", strings.Join(args, " "), err, status, out)
	}
	return string(out)
}

func (l laptop) keyFile() string {
	found, _ := filepath.Glob(l.dir + "/keys/*/volume.key") // a valid pattern
	if len(found) != 1 {
		l.Fatalf("the keys are %q", found)
	}
	return found[0]
}
