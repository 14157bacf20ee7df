package main

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// syncCounter counts the whole machine's syncs of files on ext4, by a tracepoint. It has a
// descriptor for each processor.
type syncCounter []int

// openSyncCounter needs root, and the servers' data on ext4.
func openSyncCounter() (c syncCounter, err error) {
	if thisMachine().Filesystem != "ext4" {
		return nil, errors.New(os.TempDir() + " is not on ext4; set TMPDIR to a directory that is")
	}
	const tracing = "/sys/kernel/tracing"
	const script = "{ mountpoint -q " + tracing + " || mount -t tracefs none " + tracing + "; } && " +
		"cat " + tracing + "/events/ext4/ext4_sync_file_enter/id"
	out, err := exec.Command("unshare", "--mount", "sh", "-c", script).CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("find the tracepoint: %w: %s", err, strings.TrimSpace(string(out)))
	}
	event := unix.PerfEventAttr{Type: unix.PERF_TYPE_TRACEPOINT}
	event.Size = uint32(unsafe.Sizeof(event))
	if event.Config, err = strconv.ParseUint(strings.TrimSpace(string(out)), 10, 64); err != nil {
		return nil, fmt.Errorf("find the tracepoint: %w", err)
	}
	for processor := range runtime.NumCPU() {
		fd, err := unix.PerfEventOpen(&event, -1, processor, -1, unix.PERF_FLAG_FD_CLOEXEC)
		if err != nil {
			c.close()
			return nil, fmt.Errorf("open the tracepoint: %w", err)
		}
		c = append(c, fd)
	}
	return c, nil
}

func (c syncCounter) read() (sum float64, err error) {
	for _, fd := range c {
		var count [8]byte
		if _, err := unix.Read(fd, count[:]); err != nil {
			return 0, fmt.Errorf("read the count of syncs: %w", err)
		}
		sum += float64(binary.NativeEndian.Uint64(count[:]))
	}
	return sum, nil
}

func (c syncCounter) close() {
	for _, fd := range c {
		_ = unix.Close(fd) // it has only counted
	}
}
