package main

import (
	"bufio"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"lcfs/test/cluster"
)

// TestMain is nullfs itself where the test starts it again: a test never mounts in its own process.
func TestMain(m *testing.M) {
	if len(os.Args) == 2 && !strings.HasPrefix(os.Args[1], "-") {
		main()
		return
	}
	os.Exit(m.Run())
}

// TestNullFS copies a tree in, finds its names and sizes, and zeros for content.
func TestNullFS(t *testing.T) {
	if why := cluster.Unavailable(); why != "" {
		t.Skip(why)
	}
	dir := t.TempDir()
	cmd := exec.Command(os.Args[0], dir)
	said, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	runtime.LockOSThread() // Pdeathsig comes when the thread ends that started the process
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
			t.Error(err)
		}
		if err := cmd.Wait(); err != nil {
			t.Error(err)
		}
	}()
	if line, err := bufio.NewReader(said).ReadString('\n'); line != "ready\n" {
		t.Fatalf("%q, %v", line, err)
	}
	script := `set -e
		mkdir a a/b
		printf hello > a/b/file
		ln a/b/file a/second
		mv a c
		test "$(cd c && find . | sort | tr '\n' ' ')" = ". ./b ./b/file ./second "
		test "$(stat -c '%s %h' c/second)" = "5 2"
		test "$(tr '\0' 0 < c/b/file)" = 00000
		rm -r c
		test -z "$(ls)"`
	sh := exec.Command("sh", "-c", script)
	sh.Dir = dir
	if out, err := sh.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}
