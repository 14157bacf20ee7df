package fusefs

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/pkg/lcfs"
)

// TestOwnerHas looks at a descriptor of a file, and of one that has the same number on another
// filesystem.
func TestOwnerHas(t *testing.T) {
	f, err := os.Create(t.TempDir() + "/file")
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	var st unix.Stat_t
	if err := unix.Fstat(int(f.Fd()), &st); err != nil {
		t.Fatal(err)
	}
	path := fmt.Sprintf("/proc/self/fd/%d", f.Fd())
	for dev, want := range map[string]bool{device(f.Name()): true, "0:0": false} {
		if o := (owner{dev: dev}); o.has(path, lcfs.Ino(st.Ino)) != want {
			t.Errorf("the file of device %s is open: %v, want %v", dev, !want, want)
		}
	}
}

// TestSight: a program in another namespace has no number, and nobody can look at it. Root in a
// container can look at its own programs only.
func TestSight(t *testing.T) {
	const contained = "LCFS_TEST_CONTAINED"
	if os.Getenv(contained) != "" {
		if s := newSight(); s.of(1000, 1) {
			t.Errorf("root without CAP_SYS_PTRACE can look at programs of others: %+v", s)
		}
		return
	}
	if s := (sight{all: true}); s.of(1000, 0) || !s.of(1000, 1) {
		t.Errorf("can look at programs without a number: %v, with one: %v", s.of(1000, 0), s.of(1000, 1))
	}
	if err := exec.Command("unshare", "--pid", "--fork", "--mount-proc", "true").Run(); err != nil {
		t.Skip("no namespace can be made: ", err)
	}
	cmd := exec.Command("setpriv", "--inh-caps=-sys_ptrace", "--bounding-set=-sys_ptrace", "unshare", "--pid", "--fork",
		"--mount-proc",
		os.Args[0], "-test.run=^TestSight$")
	cmd.Env = append(os.Environ(), contained+"=1")
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// TestDropInterrupted interrupts a lock request while other locks are being released to unreachable
// masters. The check that runs every second must not wait for that release, or such checks would
// pile up.
func TestDropInterrupted(t *testing.T) {
	l := newFileLocks(nil, newHandles("", nil))
	l.dropping <- struct{}{}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	l.dropClosed(ctx, 1)
	l.dropClosed(t.Context(), 0)
}
