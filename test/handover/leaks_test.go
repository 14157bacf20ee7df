package handover

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"

	"lcfs/internal/handover"
	"lcfs/test/cluster"
)

// holderFiles counts the holder's descriptors.
func (m *mount) holderFiles() int {
	m.t.Helper()
	all, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", m.holder))
	must(m.t, err)
	return len(all)
}

// metric returns a value of the master.
func (r *rig) metric(name string) (string, error) {
	s, err := r.Status()
	if err != nil {
		return "", err
	}
	control := netip.MustParseAddrPort(s.Masters[0].Addr) // scripts/cluster-up has the other ports
	answer, err := http.Get(fmt.Sprint("http://", netip.AddrPortFrom(control.Addr(), control.Port()+2), "/metrics"))
	if err != nil {
		return "", err
	}
	defer answer.Body.Close()
	text, err := io.ReadAll(answer.Body)
	if m := regexp.MustCompile(`(?m)^` + name + ` (.*)`).FindSubmatch(text); m != nil {
		return string(m[1]), err
	}
	return "", fmt.Errorf("the master has no metric %s: %w", name, err)
}

// expectNoLeaks checks a mount after programs have closed and removed all files. A handle or a
// claim that is left keeps its file as an orphan. files is an earlier result of holderFiles.
func (m *mount) expectNoLeaks(files int) {
	m.t.Helper()
	m.lcfs("sync", m.point)
	for _, name := range []string{"lcfs_master_orphans", "lcfs_master_live_bytes"} {
		cluster.Wait(m.t, name+" to be 0", func() error {
			if value, err := m.metric(name); value != "0" {
				return fmt.Errorf("it is %s, %w", value, err)
			}
			return nil
		})
	}
	cluster.Wait(m.t, "the records to go", func() error { return m.checkRecords(idleRecords) })
	m.kill() // a worker keeps some chunks open, and the next one closes them
	cluster.Wait(m.t, "the chunks to be closed", func() error {
		return m.checkRecords(map[handover.Kind]int{handover.OpenChunk: 0})
	})
	cluster.Wait(m.t, "the holder to close files", func() error {
		if now := m.holderFiles(); now > files {
			return fmt.Errorf("it has %d, and began with %d", now, files)
		}
		return nil
	})
}

// idleRequests counts two buffers for each of the eight spare requests, and for each reader.
var idleRequests = 2 * (8 + max(2, runtime.GOMAXPROCS(0)))

// idleRecords is how many records of each kind a mount without files may have.
var idleRecords = map[handover.Kind]int{
	handover.Mount: 1, handover.SessionOf: 1, handover.Keyring: 1, handover.Request: idleRequests,
	handover.Suspect: 0, handover.Handle: 0, handover.LockOwner: 0, handover.File: 0, handover.Buffer: 0,
	handover.Cut: 0, handover.Change: 0, handover.Command: 0, handover.Promise: 0, handover.Loss: 0,
}

// checkRecords compares a copy of the shared memory with limits for the number of records.
func (m *mount) checkRecords(limits map[handover.Kind]int) (err error) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", m.holder))
	for _, file := range files {
		if target, _ := os.Readlink(file); strings.HasPrefix(target, "/memfd:lcfs ") {
			m.run("cp", "--sparse=always", file, m.Dir+"/memory")
		}
	}
	file, err := os.OpenFile(m.Dir+"/memory", os.O_RDWR, 0)
	must(m.t, errors.Join(err, os.Remove(m.Dir+"/memory")))
	memory, err := handover.Inherit(file)
	if err != nil {
		return err
	}
	defer memory.Close()
	for kind, most := range limits {
		if n := len(memory.Inherited(kind)); n > most {
			err = errors.Join(err, fmt.Errorf("the memory has %d records of kind %d, over %d", n, kind, most))
		}
	}
	return err
}
