package caller

import (
	"os"
	"os/exec"
	"testing"
)

// TestSight: a program in another namespace has no number, and nobody can look at it. Root in a
// container can look at its own programs only.
func TestSight(t *testing.T) {
	const contained = "LCFS_TEST_CONTAINED"
	if os.Getenv(contained) != "" {
		if s := NewSight(); s.CanInspect(1000, 1) {
			t.Errorf("root without CAP_SYS_PTRACE can look at programs of others: %+v", s)
		}
		return
	}
	if s := (Sight{all: true}); s.CanInspect(1000, 0) || !s.CanInspect(1000, 1) {
		t.Errorf("can look at programs without a number: %v, with one: %v",
			s.CanInspect(1000, 0), s.CanInspect(1000, 1))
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

func TestSightWithoutUID(t *testing.T) {
	if s := (Sight{own: true}); !s.CanInspect(NoID, uint32(os.Getpid())) || s.CanInspect(NoID, 1<<30) {
		t.Error("without a uid, Sight mistakes a thread")
	}
}
