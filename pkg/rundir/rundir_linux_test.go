package rundir

import (
	"errors"
	"os"
	"syscall"
	"testing"
)

// TestCheckOwner runs as a user, because root's directory has a fixed place.
func TestCheckOwner(t *testing.T) {
	const user, other = 4711, 4712
	dir := t.TempDir()
	if err := os.Chown(dir, user, user); err != nil {
		t.Skip("only root can make the directories of two users: ", err)
	}
	t.Chdir(dir) // the user cannot pass the directories above
	for _, c := range []struct {
		name  string
		owner int
		mode  os.FileMode
		want  error
	}{
		{"own", user, 0o755, nil},
		{"foreign", other, 0o700, ErrShared},
		{"open-to-group", user, 0o720, ErrShared},
		{"open-to-all", user, 0o702, ErrShared},
	} {
		run := c.name + "/lcfs"
		t.Setenv("XDG_RUNTIME_DIR", c.name)
		if err := errors.Join(os.MkdirAll(run, 0o700), os.Chown(c.name, user, user), os.Chown(run, c.owner, c.owner),
			os.Chmod(run, c.mode), syscall.Setresuid(user, user, 0)); err != nil {
			t.Fatal(err)
		}
		got := CheckOwner()
		if err := syscall.Setresuid(0, 0, 0); err != nil {
			t.Fatal(err)
		}
		if !errors.Is(got, c.want) {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}
