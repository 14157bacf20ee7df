package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// job is a program that runs in the background.
type job struct {
	name   string
	output chan string // gets the program's output, and its failure
}

func startJob(uid uint32, args ...string) job {
	j := job{fmt.Sprint(args, " of user ", uid), make(chan string, 1)}
	go func() {
		out, err := CommandAs(uid, args...).CombinedOutput()
		if err != nil {
			out = fmt.Append(out, "failed: ", err)
		}
		j.output <- string(out)
	}()
	return j
}

func (j job) awaitOutput(t *testing.T) string {
	t.Helper()
	select {
	case out := <-j.output:
		return out
	case <-time.After(patience):
		t.Fatalf("%s does not end", j.name)
		return ""
	}
}

// wantSuccess wants the program to print a text, and no complaint.
func (j job) wantSuccess(t *testing.T, text string) {
	t.Helper()
	out := j.awaitOutput(t)
	if !strings.Contains(out, text) || strings.Contains(out, "failed: ") || strings.Contains(out, "error") {
		t.Errorf("%s prints %q, want %q", j.name, out, text)
	}
}

// wantWaiting gives the programs some time to end, and wants that none does.
func wantWaiting(t *testing.T, jobs []job) {
	t.Helper()
	time.Sleep(3 * time.Second)
	for _, j := range jobs {
		if len(j.output) > 0 {
			t.Fatalf("%s has not waited: %s", j.name, <-j.output)
		}
	}
}

// admitUsers gives a directory an access list that admits only its owner and these users.
func admitUsers(dir string, users ...uint32) error {
	const anybody = 1<<32 - 1
	entries := [][3]uint32{{0x01, 7, anybody}}
	for _, uid := range users {
		entries = append(entries, [3]uint32{0x02, 7, uid})
	}
	list := binary.LittleEndian.AppendUint32(nil, 2)
	for _, e := range append(entries, [][3]uint32{{0x04, 0, anybody}, {0x10, 7, anybody}, {0x20, 0, anybody}}...) {
		list = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(list, e[0]|e[1]<<16), e[2])
	}
	return unix.Setxattr(dir, "system.posix_acl_access", list, 0)
}

func newOutageCluster(t *testing.T, config Config) *Cluster {
	if os.Geteuid() != 0 {
		t.Skip("only root can run programs as other users")
	}
	t.Parallel() // most of it is waiting
	config.Masters, config.Chunkservers, config.Replicas = 1, 1, 1
	c := New(t, config)
	file := c.Mounts[0] + "/file"
	must(t, errors.Join(os.WriteFile(file, []byte("content"), 0o644), os.Chmod(file, 0o644),
		os.Chmod(filepath.Dir(c.Mounts[0]), 0o755)))
	c.MustRun(t, "sync", c.Mounts[0])
	return c
}

// awaitCutOff returns when the mounts have given up waiting for the figures of df.
func awaitCutOff(t *testing.T, points ...string) {
	t.Helper()
	for _, point := range points {
		startJob(0, "stat", "-f", point).wantSuccess(t, "Blocks")
	}
}

// TestOutage takes the master away for more than 20 s.
func TestOutage(t *testing.T) {
	c := newOutageCluster(t, Config{Mounts: 1})
	defer c.Signal(t, "master-1", syscall.SIGCONT)
	checkOutage(t, c, func() { c.Signal(t, "master-1", syscall.SIGSTOP) },
		func() { c.Signal(t, "master-1", syscall.SIGCONT) })
}

// TestLongSuspension suspends a volume for more than 20 s.
func TestLongSuspension(t *testing.T) {
	c := newOutageCluster(t, Config{Mounts: 1, Top: Subdir})
	if c.VolumeFlags == nil {
		t.Skip("the first volume cannot be suspended")
	}
	checkOutage(t, c, func() { c.MustRun(t, "volume", "set", c.VolumeFlags[1], "--suspend") },
		func() { c.MustRun(t, "volume", "set", c.VolumeFlags[1], "--resume") })
}

// checkOutage wants the programs of root and of an ordinary user to wait between begin and end,
// while df and ls of the mount points answer. The first mount has just given the user access. No
// program has used the others; the third gets a new worker before the outage, the fourth in it.
func checkOutage(t *testing.T, c *Cluster, begin, end func()) {
	must(t, errors.Join(os.Chmod(c.Mounts[0], 0o700), admitUsers(c.Mounts[0], User)))
	for range 3 {
		c.Mount(t, "")
	}
	c.MustRun(t, "mount", "--replace", c.Mounts[2])
	begin()
	awaitCutOff(t, c.Mounts...)
	c.MustRun(t, "mount", "--replace", c.Mounts[3])

	var readers, listers []job
	for _, uid := range []uint32{0, User} {
		for _, point := range c.Mounts {
			readers = append(readers, startJob(uid, "cat", point+"/file"))
			listers = append(listers, startJob(uid, "ls", point))
			startJob(uid, "df", point).wantSuccess(t, point)
		}
		above := filepath.Dir(c.Mounts[0])
		startJob(uid, "ls", above).wantSuccess(t, "1\n2\n3\n4\n")
		if out := startJob(uid, "ls", "-l", above).awaitOutput(t); strings.Count(out, "drwxrwx---+") != 4 {
			t.Errorf("ls -l of user %d prints %s", uid, out)
		}
	}
	wantWaiting(t, append(listers, readers...))
	end()
	for i := range readers {
		readers[i].wantSuccess(t, "content")
		listers[i].wantSuccess(t, "file")
	}
}

// TestOutdatedRights withdraws a user's access to the top while two mounts are cut off. Their
// kernels admit the user's programs with the last known access list, and the programs wait. Once
// the mounts are back, these programs must fail, and those of another user must go on. One of the
// mounts gets a new worker meanwhile.
func TestOutdatedRights(t *testing.T) {
	const banned = User - 1
	c := newOutageCluster(t, Config{Mounts: 3, Apart: true})
	online, offline := c.Mounts[0], c.Mounts[1:]
	must(t, errors.Join(admitUsers(online, banned, User), os.WriteFile(online+"/unseen", []byte("content"), 0o644),
		os.Chmod(online+"/unseen", 0o644)))
	c.MustRun(t, "sync", online)
	for _, point := range offline { // the kernel keeps this name
		startJob(banned, "cat", point+"/file").wantSuccess(t, "content")
	}
	joins := []func(){c.Cut(t, "mount-2"), c.Cut(t, "mount-3")}
	must(t, admitUsers(online, User))
	awaitCutOff(t, offline...)

	jobs := map[uint32][]job{}
	for _, point := range offline {
		for _, uid := range []uint32{User, banned} {
			free := fmt.Sprint(point, "/", filepath.Base(point), "-", uid)
			for _, args := range [][]string{{"cat", point + "/file"}, {"cat", point + "/unseen"}, {"ls", point},
				{"mkdir", free + "-dir"}, {"ln", "-s", "file", free + "-link"}, {"tee", free}, {"touch", "-c", point}} {
				jobs[uid] = append(jobs[uid], startJob(uid, args...))
			}
		}
	}
	wantWaiting(t, append(jobs[User], jobs[banned]...))
	c.MustRun(t, "mount", "--replace", offline[1])
	for _, join := range joins {
		join()
	}
	for _, j := range jobs[User] {
		j.wantSuccess(t, "")
	}
	for _, j := range jobs[banned] {
		if out := j.awaitOutput(t); !strings.Contains(out, "Permission denied") {
			t.Errorf("%s prints %q", j.name, out)
		}
	}
}

// TestTopOpenedInOutage opens the top as df does, while the mount is cut off. The descriptor lists
// the top later only if its rights have stayed the same, also after a takeover.
func TestTopOpenedInOutage(t *testing.T) {
	c := newOutageCluster(t, Config{Mounts: 3, Apart: true})
	joins := []func(){c.Cut(t, "mount-2"), c.Cut(t, "mount-3")}
	awaitCutOff(t, c.Mounts[1:]...)
	var tops [2]*os.File
	for i := range tops {
		must(t, RunAsUser(func() (err error) {
			tops[i], err = os.Open(c.Mounts[1+i])
			return err
		}))
		defer tops[i].Close()
	}
	c.MustRun(t, "mount", "--replace", c.Mounts[2])
	joins[0]()
	if names, err := tops[0].Readdirnames(0); err != nil || len(names) != 1 {
		t.Errorf("with the same rights, the top has %q, %v", names, err)
	}
	must(t, os.Chmod(c.Mounts[0], 0o700))
	joins[1]()
	if names, err := tops[1].Readdirnames(0); !errors.Is(err, unix.ESTALE) {
		t.Errorf("with other rights, the top has %q, %v", names, err)
	}
}
