package cli

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"

	"lcfs/test/cluster"
)

// residentMiB returns the memory of a process that the kernel cannot reclaim without swap.
func residentMiB(t *testing.T, pid int) int {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	must(t, err)
	sum := 0
	for _, field := range []string{"RssAnon:", "RssShmem:"} {
		_, rest, _ := strings.Cut(string(status), field)
		var kib int
		_, err = fmt.Sscan(rest, &kib)
		must(t, err)
		sum += kib
	}
	return sum >> 10
}

// countCalls returns how many threads of a process are blocked in a system call.
func countCalls(pid, call int) (n int) {
	threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/syscall", pid))
	for _, thread := range threads {
		if b, _ := os.ReadFile(thread); bytes.HasPrefix(b, fmt.Append(nil, call, " ")) {
			n++
		}
	}
	return n
}

// awaitWrites waits until so many threads of a process are blocked in write(2).
func awaitWrites(t *testing.T, pid, want int) {
	cluster.Wait(t, "the writes wait", func() error {
		if n := countCalls(pid, syscall.SYS_WRITE); n < want {
			return fmt.Errorf("only %d do", n)
		}
		return nil
	})
}

// TestWaitingWrites has many threads write while the master hangs. The mount keeps to its memory
// limit, a signal still ends a call, and the writes survive a takeover.
func TestWaitingWrites(t *testing.T) {
	const limitMiB, writers = 64, 200
	c := cluster.New(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1,
		Set: []string{fmt.Sprint("memory-limit=", limitMiB, "M")}})
	content := func(i int) []byte { return bytes.Repeat([]byte{byte(i)}, []int{4 << 10, 1 << 20}[i%2]) }
	files := make([]*os.File, writers+1)
	for i := range files {
		var err error
		files[i], err = os.OpenFile(fmt.Sprint(c.Mounts[0], "/", i), os.O_WRONLY|os.O_CREATE|os.O_APPEND|os.O_SYNC, 0o600)
		must(t, err)
		defer files[i].Close()
	}
	program := exec.Command("cat")
	program.Stdout = files[writers]
	input, err := program.StdinPipe()
	must(t, err)
	must(t, program.Start())
	_, err = input.Write([]byte("first"))
	must(t, err)
	cluster.Wait(t, "the program has written", func() error {
		if st, err := files[writers].Stat(); err != nil || st.Size() == 0 {
			return fmt.Errorf("the file is empty: %v", err)
		}
		return nil
	})

	var writing sync.WaitGroup
	defer writing.Wait()
	c.Signal(t, "master-1", syscall.SIGSTOP)
	defer c.Signal(t, "master-1", syscall.SIGCONT)
	_, err = input.Write([]byte("second"))
	must(t, err)
	awaitWrites(t, program.Process.Pid, 1)
	for i, f := range files[:writers] {
		writing.Go(func() {
			if err := cluster.RunAsUser(func() error { _, err := f.Write(content(i)); return err }); err != nil {
				t.Error(err)
			}
		})
	}
	awaitWrites(t, os.Getpid(), writers)

	must(t, program.Process.Kill())
	cluster.Wait(t, "the signal ends the write", func() error {
		if countCalls(program.Process.Pid, syscall.SYS_WRITE) > 0 {
			return fmt.Errorf("it goes on")
		}
		return nil
	})
	worker := c.Worker(t, "mount-1")
	if used := residentMiB(t, worker); used > limitMiB {
		t.Errorf("the mount uses %d MiB, the limit is %d MiB", used, limitMiB)
	}

	cluster.KillProcess(worker)(t)
	c.Signal(t, "master-1", syscall.SIGCONT)
	writing.Wait()
	_ = program.Wait() // it was killed
	for i, f := range files[:writers] {
		if got, err := os.ReadFile(f.Name()); err != nil || !bytes.Equal(got, content(i)) {
			t.Fatalf("file %d has %d bytes, or the wrong ones: %v", i, len(got), err)
		}
	}
}
