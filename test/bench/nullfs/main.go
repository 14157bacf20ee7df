package main

import (
	"flag"
	"fmt"
	"os"
	"os/signal"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"
)

const (
	maxWrite = 1 << 20
	// FUSE_HANDLE_KILLPRIV_V2: no request for security.capability before each write
	capHandleKillpriv2 = 1 << 28
)

func main() {
	timeout := flag.Duration("timeout", time.Second, "how long the kernel may keep names and attributes")
	flag.Parse()
	if flag.NArg() != 1 {
		fmt.Fprintln(os.Stderr, "usage: nullfs [-timeout 1s] MOUNTPOINT")
		os.Exit(2)
	}
	if err := mountAndServe(flag.Arg(0), *timeout); err != nil {
		fmt.Fprintln(os.Stderr, "nullfs:", err)
		os.Exit(1)
	}
}

// mountAndServe mounts at dir and returns when it has been unmounted, by a signal or by somebody
// else.
func mountAndServe(dir string, timeout time.Duration) error {
	opts := &fuse.MountOptions{
		Name: "nullfs", FsName: "nullfs", AllowOther: os.Geteuid() == 0,
		Options: []string{"default_permissions"}, MaxWrite: maxWrite, MaxReadAhead: maxWrite, MaxBackground: 64,
		ExtraCapabilities: capHandleKillpriv2,
	}
	if os.Geteuid() == 0 {
		opts.DirectMount, opts.DirectMountFlags = true, unix.MS_NOSUID|unix.MS_NODEV
	}
	server, err := fuse.NewServer(newNullFS(timeout), dir, opts)
	if err != nil {
		return err
	}
	signals := make(chan os.Signal, 1)
	signal.Notify(signals, os.Interrupt, unix.SIGTERM)
	go func() {
		for range signals {
			if err := server.Unmount(); err != nil {
				fmt.Fprintln(os.Stderr, "nullfs:", err)
			}
		}
	}()
	go func() {
		if server.WaitMount() == nil {
			fmt.Fprintln(os.Stderr, "ready")
		}
	}()
	server.Serve()
	return nil
}
