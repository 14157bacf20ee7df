package heal

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"lcfs/test/cluster"
)

// TestDamagedLog changes a bit in the middle of what one of three masters has in its log. That
// master refuses to start and says what to do; drained, and joined under another name, it makes up
// for another one that is lost.
func TestDamagedLog(t *testing.T) {
	w := NewCheckedCluster(t, cluster.Config{Masters: 3, Chunkservers: 2, Replicas: 1})
	w.Votes(2)
	told := w.follow()
	for i := range 20 {
		w.Must(w.Write(fmt.Sprint("before", i), 1000, 0, nil))
	}
	w.Kill(t, "master-2")
	dir := filepath.Join(w.Dir, "data", "master-2")
	segments, err := filepath.Glob(filepath.Join(dir, "log", "log", "*.log"))
	if err != nil || len(segments) == 0 {
		t.Fatalf("no log in %s, %v", dir, err)
	}
	w.Change(segments[0], func(b []byte) []byte {
		b[len(bytes.TrimRight(b, "\x00"))/2&^7] ^= 4 // a multiple of 8 is no padding, which has no checksum
		return b
	})
	master := w.Command("master", "--data-dir", dir, "--listen", "127.0.0.1:0", "--gossip", "", "--http", "")
	limited := exec.Command("timeout", append([]string{"2m"}, master.Args...)...) // in case it starts
	limited.Env = master.Env
	out, err := limited.CombinedOutput()
	if err == nil || !strings.Contains(string(out), "damaged at offset") ||
		!strings.Contains(string(out), "'lcfs drain'") {
		t.Errorf("a master with a damaged log: %v\n%s", err, out)
	}
	w.Must(w.Write("without it", 1000, 0, nil))

	w.MustRun(t, "drain", "master-2")
	run := filepath.Join(w.Dir, "run")
	w.Must(errors.Join(os.RemoveAll(dir), os.Rename(filepath.Join(run, "master-2.joined"),
		filepath.Join(run, "master-2.left"))))
	w.Up(t, "--masters", "4")
	dir = filepath.Join(w.Dir, "data", "master-4")
	w.Votes(3)
	leads := w.Leader()
	drained := w.startDrain("chunkserver-1", dir)
	w.Kill(t, leads)
	w.Must(w.Write("after", 1000, 0, nil))
	if got := <-drained; !strings.HasSuffix(got, "remove its data\n<nil>") {
		t.Fatalf("drain, with another leader in between: %s", got)
	}
	w.Kill(t, "chunkserver-1")
	w.Must(os.Remove(filepath.Join(w.Dir, "run", "chunkserver-1.joined")))
	w.Kill(t, "chunkserver-2")
	told("server-removed master-2", "server-joined master-4", "server-removed chunkserver-1", "server-dead chunkserver-2")
	w.ReadAll()
	told("server-dead chunkserver-2", "server-back chunkserver-2")
}

// startDrain returns once a server is being drained, which then takes another second at least. The
// channel gets what 'lcfs drain' says in the end. It tells of its progress only at a terminal.
func (w *CheckedCluster) startDrain(server, dataDir string) (drained chan string) {
	w.Helper()
	cmd := w.Command("drain", server, "--yes", "--data-dir", dataDir)
	cmd.Args = []string{"script", "-qefc", strings.Join(cmd.Args, " "), "/dev/null"}
	path, err := exec.LookPath(cmd.Args[0])
	w.Must(err)
	cmd.Path = path
	out, err := cmd.StdoutPipe()
	w.Must(err)
	w.Must(cmd.Start())
	said := bufio.NewReader(out)
	begun, err := said.ReadString('y') // N chunks to copy
	if err != nil || !strings.HasSuffix(begun, "to copy") {
		w.Fatalf("drain begins with %q, %v", begun, err)
	}
	drained = make(chan string, 1)
	go func() {
		rest, err := io.ReadAll(said)
		drained <- fmt.Sprintf("%s%v", bytes.ReplaceAll(rest, []byte("\r\n"), []byte("\n")), errors.Join(err, cmd.Wait()))
	}()
	return drained
}

// TestFailedSyncs has a sync fail in a chunkserver, whose disk then counts for nothing, and in a
// master, which ends. Then the master's state is damaged, which it makes anew from its log.
func TestFailedSyncs(t *testing.T) {
	w := newDefaultCluster(t)
	// fail has a server's next process fail, and writes until it is over.
	fail := func(name, fault string, over func() bool) {
		w.Kill(t, name)
		w.Must(os.WriteFile(filepath.Join(w.Dir, "run", name+".fault"), []byte(fault), 0o600))
		w.Up(t)
		up := w.UpLater(t)
		var failed atomic.Bool
		writing := make(chan error, 1)
		go func() {
			var err error
			for i := 0; err == nil && !failed.Load(); i++ {
				err = w.Write(fmt.Sprint(name, i), 100_000, 0, nil)
			}
			writing <- err
		}()
		cluster.Wait(t, "the sync to fail", func() error {
			if !over() {
				return errors.New("it has not yet")
			}
			return nil
		})
		failed.Store(true)
		w.Must(up())
		w.Must(<-writing)
		w.Sound()
	}
	fail("chunkserver-1", "store.sync=fail@3", func() bool {
		_, err := os.Stat(filepath.Join(w.Dir, "data", "chunkserver-1", "failed"))
		return err == nil
	})
	if out, _ := w.Command("status").Output(); !strings.Contains(string(out), "1 failed disk") {
		t.Errorf("the status does not say that a disk has failed:\n%s", out)
	}
	fail("master-1", "consensus.log.sync=fail@100", func() bool { return !w.Running("master-1") })
	w.Kill(t, "master-1")
	state := filepath.Join(w.Dir, "data", "master-1", "state.db")
	w.Change(state, func(b []byte) []byte {
		for i := range len(bytes.TrimRight(b, "\x00")) / 100 {
			b[i*100]++
		}
		return b
	})
	w.Up(t)
	w.ReadAll()
	if _, err := os.Stat(state + ".damaged"); err != nil {
		t.Errorf("a damaged state was not found: %v", err)
	}
}

// TestRottedRow flips a bit in the inodes of the running leader. A program must read all files
// without an error, because the leader stops and another master leads. The next start of the old
// leader rebuilds its state.
func TestRottedRow(t *testing.T) {
	const files = 200
	w := NewCheckedCluster(t, cluster.Config{Masters: 3, Chunkservers: 1, Replicas: 1})
	w.Votes(2)
	for i := range files {
		w.Must(w.Write(fmt.Sprint("file", i), 10, 0, nil))
	}
	leader := w.Leader()
	path := filepath.Join(w.Dir, "data", leader, "state.db")
	var content []byte
	var keyEnds []int
	cluster.Wait(t, "the inodes in "+path, func() (err error) {
		content, err = os.ReadFile(path)
		inodes := 0
		keyEnds, inodes = findInodeKeys(content)
		if inodes <= files { // the top directory is one more
			return errors.Join(err, fmt.Errorf("it has %d", inodes))
		}
		return nil
	})
	state, err := os.OpenFile(path, os.O_WRONLY, 0)
	w.Must(err)
	for _, end := range keyEnds {
		_, err := state.WriteAt([]byte{content[end-1] ^ 1}, int64(end-1))
		w.Must(err)
	}
	w.Must(state.Close())

	for name := range w.Sums {
		w.Must(w.Read(1, name))
	}
	cluster.Wait(t, leader+" to stop", func() error {
		if w.Running(leader) {
			return errors.New("it runs")
		}
		return nil
	})
	log, err := os.ReadFile(filepath.Join(w.Dir, "log", leader+".log"))
	if !bytes.Contains(log, []byte("the master's state.db is damaged")) || bytes.Contains(log, []byte("panic")) {
		t.Errorf("%s does not say why it stops: %v\n%s", leader, err, log)
	}
	w.Up(t)
	if _, err := os.Stat(path + ".damaged"); err != nil {
		t.Errorf("the state was not rebuilt: %v", err)
	}
	w.Kill(t, w.Leader()) // the cluster now needs the rebuilt master
	w.Must(w.Write("after", 10, 0, nil))
	w.ReadAll()
}

// findInodeKeys searches all leaves of a bbolt file, also the free ones. It returns the end of one
// inode's key in each leaf that has inodes, and the number of different inodes.
func findInodeKeys(file []byte) (keyEnds []int, inodes int) {
	const leafFlag, headSize, elementSize = 2, 16, 16
	native, keys := binary.NativeEndian, map[string]bool{}
	for at := 0; at+os.Getpagesize() <= len(file); at += os.Getpagesize() {
		page, last := file[at:at+os.Getpagesize()], 0
		if native.Uint64(page) != uint64(at/len(page)) || native.Uint16(page[8:]) != leafFlag {
			continue
		}
		for i := range min(int(native.Uint16(page[10:])), len(page)/elementSize-1) {
			element := headSize + i*elementSize
			begin := element + int(native.Uint32(page[element+4:]))
			end := begin + int(native.Uint32(page[element+8:]))
			if end <= len(page) && begin < end && page[begin] == 'i' {
				keys[string(page[begin:end])], last = true, at+end
			}
		}
		if last > 0 {
			keyEnds = append(keyEnds, last)
		}
	}
	return keyEnds, len(keys)
}
