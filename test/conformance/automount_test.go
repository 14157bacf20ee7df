package conformance

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// From include/uapi/linux/auto_fs.h.
const (
	autofsReady       = 0x9360
	autofsExpire      = 0x40049366 // AUTOFS_IOC_EXPIRE_MULTI
	autofsImmediately = 1
	autofsTokenAt     = 8 // in a packet
)

// automount is a mount of autofs. The guest of TestDebian12 is its daemon, as systemd is for a line
// of /etc/fstab with x-systemd.automount.
type automount struct {
	point   string
	packets *os.File // from the kernel
	control int      // the mount point, below anything that is mounted there
}

func newAutomount(point string) (*automount, error) {
	packets, kernel, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer kernel.Close()
	options := fmt.Sprintf("fd=%d,pgrp=%d,minproto=5,maxproto=5,direct", kernel.Fd(), os.Getpid())
	if err := errors.Join(unix.Setpgid(0, 0), unix.Mount("none", point, "autofs", 0, options)); err != nil {
		return nil, err
	}
	control, err := unix.Open(point, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	return &automount{point, packets, control}, err
}

// expire runs lcfs umount while the kernel expires the mount. Only the daemon's process group may
// pass the mount point then.
func (a *automount) expire() error {
	ctx, cancel := context.WithTimeout(context.Background(), 3*time.Minute)
	defer cancel()
	expired := make(chan error, 1)
	go func() {
		expired <- unix.IoctlSetPointerInt(a.control, autofsExpire, autofsImmediately)
		a.packets.Close() // no packet comes if the mount is busy
	}()
	packet := make([]byte, 512)
	if _, err := a.packets.Read(packet); err != nil {
		return errors.Join(err, <-expired)
	}
	if err := runInGuest(ctx, "/lcfs", "umount", a.point); err != nil {
		return err
	}
	if table, err := os.ReadFile("/proc/mounts"); err != nil || strings.Contains(string(table), "fuse.lcfs") {
		return errors.Join(err, errors.New("the mount is still there"))
	}
	token := binary.NativeEndian.Uint32(packet[autofsTokenAt:])
	if err := unix.IoctlSetInt(a.control, autofsReady, int(token)); err != nil {
		return err
	}
	return <-expired
}
