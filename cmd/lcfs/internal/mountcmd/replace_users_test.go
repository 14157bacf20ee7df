package mountcmd

import (
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// TestKeyringOfRoot: a process that root starts as another user has none of root's keys. /proc/keys
// lists the keys that its reader possesses.
func TestKeyringOfRoot(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	const key, inner = "lcfs-test-key", "LCFS_TEST_HAS_KEY"
	possesses := func(run func(*exec.Cmd) error) bool {
		var keys strings.Builder
		list := exec.Command("cat", "/proc/keys")
		list.Stdout = &keys
		list.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 5001, Gid: 5001}}
		if err := run(list); err != nil {
			t.Fatal(err)
		}
		return strings.Contains(keys.String(), key)
	}
	if os.Getenv(inner) != "" {
		if possesses(runWithoutKeys) {
			t.Error("the user's process possesses root's key")
		}
		return
	}

	runtime.LockOSThread() // the keyring ends with this thread
	err := leaveSessionKeyring()
	if err == nil {
		_, err = unix.AddKey("user", key, []byte("secret"), unix.KEY_SPEC_SESSION_KEYRING)
	}
	if err != nil || !possesses((*exec.Cmd).Run) {
		t.Skip("no keyrings here:", err)
	}
	again := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$") // all its threads have the key
	again.Env = append(os.Environ(), inner+"=1")
	if said, err := again.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, said)
	}
}
