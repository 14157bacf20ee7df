package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
)

// makeMountCgroups gives each mount a control group of its own, in which scripts/cluster-up starts
// it, so that it can be cut off.
func (c *Cluster) makeMountCgroups(mounts int) error {
	root := ""
	all, err := os.ReadFile("/proc/self/mounts")
	for line := range strings.Lines(string(all)) {
		if f := strings.Fields(line); f[2] == "cgroup2" {
			root = f[1]
		}
	}
	if root == "" {
		return errors.Join(errors.New("no control groups (version 2) are mounted"), err)
	}
	run := filepath.Join(c.Dir, "run")
	err = os.MkdirAll(run, 0o755)
	for i := range mounts {
		name := "mount-" + strconv.Itoa(i+1)
		group := filepath.Join(root, filepath.Base(c.Dir)+"-"+name)
		err = errors.Join(err, os.Mkdir(group, 0o755), os.Symlink(group, filepath.Join(run, name+".group")))
	}
	return err
}

// Cut makes the kernel drop all packets from and to a mount, until join is called. The cluster
// needs Config.Apart. Cut implies ExpectLoss.
func (c *Cluster) Cut(t testing.TB, mount string) (join func()) {
	t.Helper()
	c.ExpectLoss(t, mount)
	group, err := os.Open(filepath.Join(c.Dir, "run", mount+".group"))
	if err != nil {
		t.Fatal(err)
	}
	program, err := loadDropFilter()
	if err != nil {
		t.Fatalf("load a filter: %v", err)
	}
	const attach, detach = 8, 9 // of enum bpf_cmd
	both := func(command uintptr) {
		t.Helper()
		for kind := range uint32(2) { // BPF_CGROUP_INET_INGRESS, _EGRESS
			if _, err := callBPF(command, unsafe.Pointer(&[4]uint32{uint32(group.Fd()), uint32(program), kind}),
				16); err != nil {
				t.Errorf("filter %s: %v", mount, err)
			}
		}
	}
	both(attach)
	return func() {
		t.Helper()
		both(detach)
		_ = unix.Close(program)
		_ = group.Close()
	}
}

// loadDropFilter loads a filter that returns 0 for each packet.
func loadDropFilter() (fd int, err error) {
	code := [2]uint64{0xb7, 0x95} // r0 = 0; exit
	license := [1]byte{}
	attr := struct {
		kind, count   uint32
		code, license unsafe.Pointer
		rest          [12]uint64
	}{kind: 8 /* BPF_PROG_TYPE_CGROUP_SKB */, count: 2, code: unsafe.Pointer(&code), license: unsafe.Pointer(&license)}
	return callBPF(5 /* BPF_PROG_LOAD */, unsafe.Pointer(&attr), unsafe.Sizeof(attr))
}

func callBPF(command uintptr, attr unsafe.Pointer, size uintptr) (int, error) {
	r, _, errno := unix.Syscall(unix.SYS_BPF, command, uintptr(attr), size)
	if errno != 0 {
		return 0, errno
	}
	return int(r), nil
}
