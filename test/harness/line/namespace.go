package line

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// Unavailable returns why this machine cannot make lines, or "" if it can. With CI=true it returns
// "", so that a test fails there instead of being skipped.
func Unavailable() string {
	if os.Getenv("CI") == "true" {
		return ""
	}
	n, err := NewNamespace("10.88.0.1")
	if err == nil {
		var device *os.File
		if device, err = n.makeDevice("line"); err == nil {
			err = device.Close()
		}
		err = errors.Join(err, n.Close())
	}
	if err != nil {
		return "a delay line needs root, /dev/net/tun, ip and nsenter: " + err.Error()
	}
	return ""
}

// Namespace is a network namespace with one address besides those of loopback.
type Namespace struct {
	Address string
	Path    string // for nsenter --net

	stopKeeper func() error
}

// keeperScript keeps a new namespace until its input ends, and then kills the processes in it.
const keeperScript = `read -r
for ((found = 1; found; )); do
  found=0
  for p in /proc/[0-9]*; do
    if [[ $p != /proc/$$ && $p/ns/net -ef /proc/$$/ns/net ]]; then kill -9 "${p#/proc/}"; found=1; fi
  done
done 2>/dev/null`

// NewNamespace makes a namespace with an IPv4 address.
func NewNamespace(address string) (*Namespace, error) {
	keeper := exec.Command("bash", "-c", keeperScript)
	stop, err := startTethered(keeper, unix.CLONE_NEWNET)
	if err != nil {
		return nil, fmt.Errorf("make a network namespace: %w", err)
	}
	n := &Namespace{Address: address, Path: fmt.Sprintf("/proc/%d/ns/net", keeper.Process.Pid), stopKeeper: stop}
	if err := n.addAddresses(); err != nil {
		return nil, errors.Join(err, n.Close())
	}
	return n, nil
}

// IsolateProcess moves this process and its future children into a new namespace. The first call
// does not return: it runs the program again from its beginning, so call it early in TestMain.
// Close leaves this namespace alone.
func IsolateProcess(address string) (*Namespace, error) {
	const variable = "DELAY_LINE_ISOLATED"
	pid := fmt.Sprint(os.Getpid())
	if os.Getenv(variable) == pid {
		n := &Namespace{Address: address, Path: "/proc/" + pid + "/ns/net", stopKeeper: func() error { return nil }}
		return n, n.addAddresses()
	}
	runtime.LockOSThread()
	if err := errors.Join(os.Setenv(variable, pid), unix.Unshare(unix.CLONE_NEWNET)); err != nil {
		return nil, fmt.Errorf("make a network namespace: %w", err)
	}
	return nil, unix.Exec("/proc/self/exe", os.Args, os.Environ())
}

func (n *Namespace) addAddresses() error {
	return n.configure("link set lo up", "address add "+n.Address+"/32 dev lo")
}

// startTethered starts a process that ends with its input. An interrupt does not reach the process.
func startTethered(cmd *exec.Cmd, cloneFlags uintptr) (stop func() error, err error) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Cloneflags: cloneFlags}
	cmd.Stderr = os.Stderr
	input, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	return sync.OnceValue(func() error { return errors.Join(input.Close(), cmd.Wait()) }), cmd.Start()
}

// Close kills all processes in the namespace. It may be called repeatedly, by any goroutine.
func (n *Namespace) Close() error { return n.stopKeeper() }

// Command returns a command that runs in the namespace.
func (n *Namespace) Command(args ...string) *exec.Cmd {
	return exec.Command("nsenter", append([]string{"--net=" + n.Path}, args...)...)
}

// configure runs commands of ip.
func (n *Namespace) configure(commands ...string) error {
	cmd := n.Command("ip", "-batch", "-")
	cmd.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("ip %q: %w: %s", commands, err, out)
	}
	return nil
}

// callInside calls f on a thread in the namespace. Sockets and devices that f opens stay there.
func (n *Namespace) callInside(f func() error) error {
	namespace, err := os.Open(n.Path)
	if err != nil {
		return err
	}
	defer namespace.Close()
	result := make(chan error)
	go func() {
		runtime.LockOSThread()
		if unix.Gettid() == unix.Getpid() { // the keeper would kill a process whose first thread is inside
			defer runtime.UnlockOSThread()
			result <- n.callInside(f)
		} else if err := unix.Setns(int(namespace.Fd()), unix.CLONE_NEWNET); err != nil {
			result <- err
		} else {
			result <- f() // the thread ends with this goroutine
		}
	}()
	return <-result
}

// makeDevice makes a TUN device. The device passes TCP packets of up to 64 KiB without cutting them
// into segments, which keeps the relay cheap.
func (n *Namespace) makeDevice(name string) (device *os.File, err error) {
	request, err := unix.NewIfreq(name)
	if err != nil {
		return nil, err
	}
	request.SetUint16(unix.IFF_TUN | unix.IFF_NO_PI | unix.IFF_VNET_HDR)
	err = n.callInside(func() error {
		fd, err := unix.Open("/dev/net/tun", unix.O_RDWR|unix.O_CLOEXEC, 0)
		if err != nil {
			return err
		}
		device = os.NewFile(uintptr(fd), name)
		if err := errors.Join(
			unix.IoctlIfreq(fd, unix.TUNSETIFF, request),
			unix.IoctlSetInt(fd, unix.TUNSETOFFLOAD, unix.TUN_F_CSUM|unix.TUN_F_TSO4),
			// A new connection must not remember an earlier shape of the line.
			os.WriteFile("/proc/sys/net/ipv4/tcp_no_metrics_save", []byte("1"), 0),
		); err != nil {
			return errors.Join(err, device.Close())
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("make a TUN device: %w", err)
	}
	return device, nil
}
