package baddays

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"lcfs/pkg/disktest"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

const driveSize = 2 << 30 // the image takes room only for its files

// A drive is an ext4 image, and its mount point.
type drive struct {
	t          *testing.T
	image, dir string
}

func newDrive(t *testing.T) *drive {
	own := t.TempDir()
	d := &drive{t, filepath.Join(own, "image"), filepath.Join(own, "bay")}
	if err := os.Mkdir(d.dir, 0o755); err != nil {
		t.Fatal(err)
	}
	harness.RunAtEnd(t, `! mountpoint -q "$0" || umount --lazy "$0"`, d.dir)
	d.format()
	d.mount()
	return d
}

func (d *drive) format() {
	err := errors.Join(os.RemoveAll(d.image), os.WriteFile(d.image, nil, 0o600), os.Truncate(d.image, driveSize))
	if err != nil {
		d.t.Fatal(err)
	}
	disktest.Run(d.t, "mkfs.ext4", "-q", "-m0", "-E", "lazy_itable_init=1,lazy_journal_init=1", d.image)
}

func (d *drive) mount() { disktest.Run(d.t, "mount", "-o", "loop,noinit_itable", d.image, d.dir) }

// unmount waits, as the mounts of this machine keep replicas open for some seconds after a read.
func (d *drive) unmount() {
	cluster.Wait(d.t, "the unmount of "+d.dir, func() error {
		if out, err := exec.Command("umount", d.dir).CombinedOutput(); err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
}

// fail makes all further writes fail, until the next mount.
func (d *drive) fail() { disktest.Run(d.t, "mount", "-o", "remount,abort", d.dir) }

// repair and replace need a drive that no process uses.
func (d *drive) repair() {
	d.unmount()
	d.mount()
}

func (d *drive) replace() {
	d.unmount()
	d.format()
	d.mount()
}

// freeze makes all writes hang. No signal ends such a write, so a guard thaws the drive, too.
func (d *drive) freeze() {
	harness.RunAtEnd(d.t, `fsfreeze --unfreeze "$0" 2>/dev/null || true`, d.dir)
	disktest.Run(d.t, "fsfreeze", "--freeze", d.dir)
}

func (d *drive) thaw() { disktest.Run(d.t, "fsfreeze", "--unfreeze", d.dir) }

func (d *drive) ballast() string { return filepath.Join(d.dir, "lost+found", "ballast") }

// fill gives all free room to another program's file. Unlike disktest.Fill, it writes no bytes.
func (d *drive) fill() {
	f, err := os.Create(d.ballast())
	if err != nil {
		d.t.Fatal(err)
	}
	defer f.Close()
	var size int64
	for step := int64(64 << 20); step >= 4096; step /= 4 {
		for unix.Fallocate(int(f.Fd()), 0, size, step) == nil {
			size += step
		}
	}
}

func (d *drive) makeRoom() {
	if err := os.Remove(d.ballast()); err != nil {
		d.t.Fatal(err)
	}
}
