package main

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"testing"

	"lcfs/test/harness"
)

func TestMain(m *testing.M) {
	switch os.Args[0] {
	case "isolate":
		main()
	case "guarded": // a test that is killed; its guard waits until a server is killed, too
		if _, err := harness.StartGuard(`flock "$0" mkdir "$1"`, os.Args[1:]...); err == nil {
			_ = syscall.Kill(os.Getpid(), syscall.SIGKILL)
		}
		os.Exit(1)
	}
	os.Exit(m.Run())
}

// runScript runs a script of bash in a new directory, and compares its output. The script has the
// function isolate.
func runScript(t *testing.T, script, want string, prefix ...string) {
	t.Helper()
	args := append(prefix, "bash", "-ec", `isolate() { (exec -a isolate "$program" "$@"); }; export -f isolate
`+script)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Dir = t.TempDir()
	cmd.Env = append(cmd.Environ(), "program="+findProgram(t))
	if got := harness.Text(t, cmd); got != want {
		t.Errorf("the script prints\n%s\nwant\n%s", got, want)
	}
}

func findProgram(t *testing.T) string {
	t.Helper()
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return program
}

func needNamespaces(t *testing.T) {
	t.Helper()
	if os.Getenv("CI") != "true" && exec.Command("unshare", "--mount", "true").Run() != nil {
		t.Skip("mount namespaces need root")
	}
}

// TestScriptIsolates compares this package's namespace with that of the go command.
func TestScriptIsolates(t *testing.T) {
	if needNamespaces(t); os.Getenv("LCFS_TEST_ISOLATED") == "" {
		t.Skip("needs scripts/test")
	}
	runScript(t, `pid=$PPID
until [ "$(cat /proc/$pid/comm)" = go ]; do pid=$(sed -n 's/^PPid:\s*//p' /proc/$pid/status); done
[ /proc/$pid/ns/mnt -ef /proc/self/ns/mnt ] || echo apart`, "apart")
}

// TestPackagesAreApart has one package mount something, while another makes a namespace. The
// machine's mounts are shared, as under systemd.
func TestPackagesAreApart(t *testing.T) {
	needNamespaces(t)
	runScript(t, harness.DropOtherMounts+`mount --make-rshared /; mkdir point; mkfifo mounted seen
isolate sh -c 'mount -t tmpfs first point; echo >mounted; cat seen; grep -c ^first /proc/mounts' &
read -r _ <mounted
isolate unshare --mount grep -c ^first /proc/mounts || true
: >seen; wait`, "0\n1", "unshare", "--mount")
}

// TestEarlierMounts shows that the namespace keeps only those mounts of lcfs that the test uses.
func TestEarlierMounts(t *testing.T) {
	if needNamespaces(t); os.Getenv("CI") != "true" && syscall.Access("/dev/fuse", 2) != nil {
		t.Skip("needs /dev/fuse")
	}
	runScript(t, harness.DropOtherMounts+`for name in use used; do
  mkdir $name; mount -i -t fuse.lcfs -o fd=3,rootmode=40000,user_id=0,group_id=0 toy-$name $name 3<>/dev/fuse
done
mount --make-rshared /
LCFS_TEST_DIR=$PWD/used/below isolate grep -o '^toy-\w*' /proc/mounts
grep -c ^toy- /proc/mounts`, "toy-used\n2", "unshare", "--mount")
}

func TestWithoutPrivilege(t *testing.T) {
	var prefix []string
	if os.Geteuid() == 0 {
		prefix = []string{"setpriv", "--bounding-set=-sys_admin", "--inh-caps=-sys_admin"}
	}
	runScript(t, `show() { readlink /proc/self/ns/{mnt,user}; grep NoNewPrivs /proc/self/status; }; export -f show
[ "$(isolate bash -c show)" != "$(show)" ] || echo same`, "same", prefix...)
}

func TestExitStatus(t *testing.T) {
	runScript(t, `echo in | isolate sh -c 'cat; (exit 4) & exit 3' || echo $?
isolate sh -c 'kill -9 $$' 2>&1 || echo $?
isolate ./missing 2>/dev/null || echo $?`, "in\n3\nisolate: signal: killed\n137\n1")
}

// TestSignals includes SIGQUIT, with which the go command asks a hanging test for its stacks.
func TestSignals(t *testing.T) {
	for _, signal := range []syscall.Signal{syscall.SIGQUIT, syscall.SIGTERM} {
		cmd := exec.Command(findProgram(t), "perl", "-e",
			`$SIG{QUIT} = sub { exit 3 }; $SIG{TERM} = sub { exit 15 }; $| = 1; print "\n"; sleep 1 while 1`)
		cmd.Args[0] = "isolate"
		out, err := cmd.StdoutPipe()
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		_, _ = bufio.NewReader(out).ReadByte()
		_ = cmd.Process.Signal(signal)
		if err := cmd.Wait(); fmt.Sprint(err) != fmt.Sprint("exit status ", int(signal)) {
			t.Errorf("after %v: %v", signal, err)
		}
	}
}

// TestKilledTest leaves a server and a guard behind. The server holds a lock that the guard needs.
func TestKilledTest(t *testing.T) {
	runScript(t, `isolate bash -c 'exec 3>lock; flock 3; setsid sleep 3600 &
exec -a guarded "$program" lock cleaned 3>&-' 2>log || echo $?
ls -d cleaned; grep -o 'sleep 3600' log`, "137\ncleaned\nsleep 3600")
}

// TestTimes has an orphan compute until it has used 0.2 s.
func TestTimes(t *testing.T) {
	runScript(t, `
LCFS_TEST_TIMES=times isolate sh -c 'setsid perl -e "1 until (times)[0] + (times)[1] >= 0.2" &'
awk '{ print ($1 >= 0.2 && $3 == ENVIRON["PWD"]) }' times`, "1")
}
