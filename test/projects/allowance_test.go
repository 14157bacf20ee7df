package projects

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/internal/status"
)

// smallAllowance is the allowance for metadata of a project with a quota of 1 MiB.
const smallAllowance = 5 * mib

// repeatUntilRefused makes a call until it gets EDQUOT, and returns how often it has succeeded.
func (r *rig) repeatUntilRefused(what string, most int, call func(n int) error) (n int) {
	r.Helper()
	for ; n < most; n++ {
		if err := call(n); err != nil {
			r.wantErr(what, err, unix.EDQUOT)
			return n
		}
	}
	r.Errorf("%s: no refusal in %d calls", what, most)
	return n
}

// addBallast returns a call that adds an attribute of 64 KiB, to ten in each file.
func (r *rig) addBallast(mount int, prefix string) func(n int) error {
	return func(n int) error {
		path := r.path(mount, fmt.Sprint(prefix, n/10))
		if err := os.WriteFile(path, nil, 0o644); err != nil {
			return err
		}
		return unix.Setxattr(path, fmt.Sprint("user.", n), make([]byte, 64*kib), 0)
	}
}

// metadataOf makes all mounts commit, which must lose nothing, and returns a project's metadata.
func (r *rig) metadataOf(name string) status.Quota {
	r.Helper()
	for _, mount := range r.Mounts {
		r.run(r.Command("sync", mount))
	}
	return r.list()[name].Metadata
}

func punchHole(f *os.File, off, size int64) error {
	return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, size)
}

// wideACL returns an access control list of 4 KB.
func wideACL() []byte {
	const userObj, user, groupObj, mask, other = 0x01, 0x02, 0x04, 0x10, 0x20
	entry := func(tag byte, id int) []byte { return []byte{tag, 0, 7, 0, byte(id), byte(id >> 8), 0, 0} }
	list := append([]byte{2, 0, 0, 0}, entry(userObj, 0)...)
	for id := range 500 {
		list = append(list, entry(user, id)...)
	}
	return bytes.Join([][]byte{list, entry(groupObj, 0), entry(mask, 0), entry(other, 0)}, nil)
}

// TestEachWayToAddMetadata takes the last 100 KiB of an allowance in each way that a program has.
func TestEachWayToAddMetadata(t *testing.T) {
	r := newRig(t)
	r.project("create", "o", "--quota", "1M")
	r.project("create", "o/p", "--quota", "1T")
	r.repeatUntilRefused("ballast", 100, r.addBallast(0, "o/ballast"))
	r.Must(unix.Removexattr(r.path(0, "o/ballast0"), "user.0"))
	at := func(name any) string { return r.path(0, fmt.Sprint("o/p/d/", name)) }
	long := func(n int) string { return at(fmt.Sprintf("%0255d", n)) }
	var f *os.File // has 8 KiB
	write := func(off int) error { _, err := f.WriteAt([]byte{1}, int64(off)); return err }
	for _, way := range []struct {
		name    string
		prepare func() error
		call    func(n int) error
	}{
		{name: "empty files", call: func(n int) error { return os.WriteFile(at(n), nil, 0o644) }},
		{name: "symbolic links", call: func(n int) error { return os.Symlink(strings.Repeat("t", 4000), at(n)) }},
		{name: "hard links", call: func(n int) error { return os.Link(f.Name(), long(n)) }},
		{name: "links to new bytes", call: func(n int) error { return errors.Join(write(0), os.Link(f.Name(), long(n))) }},
		{"longer names", func() (err error) {
			for n := range 250 {
				err = errors.Join(err, os.Link(f.Name(), at(n)))
			}
			return err
		}, func(n int) error { return os.Rename(at(n), long(n)) }},
		{name: "attributes", call: func(n int) error { return unix.Setxattr(f.Name(), fmt.Sprint("user.", n), nil, 0) }},
		{name: "access control lists", call: func(n int) error {
			return errors.Join(os.Mkdir(at(n), 0o755), unix.Setxattr(at(n), "system.posix_acl_access", wideACL(), 0))
		}},
		{"inherited lists", func() error { return unix.Setxattr(at(""), "system.posix_acl_default", wideACL(), 0) },
			func(n int) error { return os.Mkdir(at(n), 0o755) }},
		{name: "scattered bytes", call: func(n int) error { return write(9*kib + 2*n) }},
		{"scattered overwrites", func() (err error) { // the holes leave nothing to join
			for n := 0; n < 300 && err == nil; n++ {
				err = punchHole(f, int64(10*n), 1)
			}
			return err
		}, func(n int) error { return write(10*(n%300) + 2 + n/300*2) }},
		{name: "punched holes", call: func(n int) error { return punchHole(f, int64(1+2*n), 1) }},
		{name: "copied bytes", call: func(n int) error {
			from, to := int64(0), int64(9*kib+2*n)
			_, err := unix.CopyFileRange(int(f.Fd()), &from, int(f.Fd()), &to, 1, 0)
			return err
		}},
	} {
		r.Must(os.Mkdir(at(""), 0o755))
		r.put(0, "o/p/d/f", 8*kib)
		f = r.open(0, "o/p/d/f", os.O_RDWR)
		if way.prepare != nil {
			r.Must(way.prepare())
		}
		n := r.repeatUntilRefused(way.name, 2000, way.call)
		r.Must(errors.Join(f.Sync(), f.Close()))
		r.run(r.Command("sync", r.Mounts[0]))
		if m := r.list()["o"].Metadata; m.Limit != smallAllowance || m.Used > m.Limit || m.Used < m.Limit-20*kib {
			t.Errorf("%s: after %d calls, the metadata is %+v", way.name, n, m)
		}
		r.Must(os.RemoveAll(at("")))
	}
}

// TestAllowanceOfSeveralMounts lets four mounts use up an allowance at once. They lose nothing, can
// go on with all that adds no metadata, and get room from a removal or a greater quota.
func TestAllowanceOfSeveralMounts(t *testing.T) {
	r := newRig(t)
	r.project("create", "p", "--quota", "1M")
	content := r.put(0, "p/f", 10*kib)
	accepted := make([]int, len(r.Mounts))
	var running sync.WaitGroup
	for i := range r.Mounts {
		r.Must(os.Mkdir(r.path(i, fmt.Sprint("p/", i)), 0o755))
		running.Go(func() { accepted[i] = r.repeatUntilRefused("ballast", 100, r.addBallast(i, fmt.Sprint("p/", i, "/"))) })
	}
	running.Wait()
	if m := r.metadataOf("p"); m.Used < smallAllowance-65*kib || m.Used > smallAllowance*3/2 {
		t.Errorf("the metadata is %+v", m)
	}
	for i, count := range accepted {
		for n := range count {
			size, err := unix.Getxattr(r.path(0, fmt.Sprint("p/", i, "/", n/10)), fmt.Sprint("user.", n), nil)
			if size != 64*kib {
				t.Fatalf("attribute %d of mount %d has %d bytes: %v", n, i, size, err)
			}
		}
	}

	r.project("set", "p", "--quota", "100K")
	f := r.open(1, "p/f", os.O_RDWR)
	r.repeatUntilRefused("growth", 10_000, func(n int) error { return f.Truncate(int64(11*kib + n)) })
	r.wantErr("allocation", unix.Fallocate(int(f.Fd()), 0, 0, 50*kib), unix.EDQUOT)
	copy(content[4*kib:], r.random(6*kib))
	_, err := f.WriteAt(content[4*kib:], 4*kib)
	r.Must(errors.Join(err, f.Truncate(9*kib), f.Chmod(0o600), f.Sync(), os.Rename(f.Name(), r.path(1, "p/g"))))
	r.wantContent("p/g", content[:9*kib])

	r.project("set", "p", "--files", "10k")
	r.Must(r.addBallast(2, "p/more")(0))
	r.project("set", "p", "--files", "none")
	r.shell(3, "rm -r p/0 p/1 p/2 p/3")
	for n := range 30 {
		r.Must(r.addBallast(3, "p/again")(n))
	}
}

// TestSmallFilesFitAllowance fills a quota with files of 100 bytes that are written in pieces.
func TestSmallFilesFitAllowance(t *testing.T) {
	const files, size = 500, 100
	r := newRig(t)
	r.project("create", "p", "--quota", files*size)
	for n := range files {
		f := r.open(0, fmt.Sprint("p/", n), os.O_WRONLY)
		for range size / 2 { // the estimates of all writes exceed the allowance
			_, err := f.Write([]byte("ab"))
			r.Must(err)
		}
		r.Must(f.Close())
	}
	if m := r.metadataOf("p"); m.Used > m.Limit/4 {
		t.Errorf("the metadata is %+v", m)
	}
	r.awaitUse("p", files*size, files+1)
}

// TestFreeingBeyondAllowance frees bytes in a project that has more metadata than it may have.
func TestFreeingBeyondAllowance(t *testing.T) {
	const far = 100 * mib
	r := newRig(t)
	r.project("create", "p", "--quota", "1M")
	want, f, sparse := r.put(0, "p/f", 64*kib), r.open(1, "p/f", os.O_RDWR), r.open(1, "p/sparse", os.O_RDWR)
	_, err := sparse.WriteAt(r.random(8*kib), far)
	r.Must(errors.Join(err, sparse.Sync()))
	r.repeatUntilRefused("ballast", 100, r.addBallast(0, "p/ballast"))
	r.project("set", "p", "--quota", "100K")
	r.repeatUntilRefused("growth", 10_000, func(n int) error { return sparse.Truncate(int64(far + 9*kib + n)) })

	for _, hole := range [][2]int64{{0, 100}, {8 * kib, 4 * kib}, {20_001, 5000}, {64*kib - 1, 1}} {
		r.Must(punchHole(f, hole[0], hole[1]))
		clear(want[hole[0]:][:hole[1]])
	}
	r.wantErr("a tiny hole within an extent", punchHole(f, 40*kib, 1), unix.EDQUOT)
	r.Must(errors.Join(sparse.Truncate(far+4*kib), punchHole(sparse, 0, 2*far)))
	r.wantContent("p/f", want)
	if used := r.list()["p"].Bytes.Used; used != 64*kib-100-4*kib-5000-1 {
		t.Errorf("%d bytes are left", used)
	}
}

// TestSmallWritesFitAllowance lets a database and a log make more extents than the allowance has
// room for, faster than the mount joins them in the background.
func TestSmallWritesFitAllowance(t *testing.T) {
	const size, record, room = 256 * kib, 16, 20 * kib
	r := newRig(t)
	r.project("create", "p", "--quota", "1M")
	table, db := r.put(0, "p/db", size), r.open(0, "p/db", os.O_RDWR)
	var lines []byte
	log := r.open(0, "p/log", os.O_WRONLY|os.O_APPEND)
	r.repeatUntilRefused("ballast", 100, r.addBallast(0, "p/ballast"))
	r.Must(unix.Removexattr(r.path(0, "p/ballast0"), "user.0"))
	m := r.metadataOf("p")
	for n := range (m.Limit - m.Used - room) / (4 * kib) {
		r.Must(unix.Setxattr(log.Name(), fmt.Sprint("user.", n), make([]byte, 4*kib-200), 0))
	}
	for range 500 {
		off := r.Rand.Int64N(size/record) * record
		copy(table[off:], r.random(record))
		_, err := db.WriteAt(table[off:off+record], off)
		r.Must(err)
	}
	r.Must(db.Sync())
	r.wantContent("p/db", table)
	r.Must(db.Truncate(0))
	for range 300 {
		lines = append(lines, r.random(record)...)
		_, err := log.Write(lines[len(lines)-record:])
		r.Must(errors.Join(err, log.Sync()))
	}
	r.wantContent("p/log", lines)
	if m := r.metadataOf("p"); m.Used > m.Limit {
		t.Errorf("the metadata is %+v", m)
	}
}
