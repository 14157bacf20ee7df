package conformance

import (
	"bytes"
	"context"
	"debug/elf"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// guestChecks need no other programs and little time: QEMU imitates each instruction.
const guestChecks = "^Test(AppendByFcntl|CopyAttributes|CopyRange|ForAppending|Links|MapWhileAppending|Mmap|" +
	"Positions|RareUses|RenameOver|SeekBesideMapping|UnlinkWhileOpen|UnnamedFile)$"

// inGuest is a variable that the kernel of TestDebian12 gives to its first process, which is this
// program.
const inGuest = "LCFS_TEST_GUEST"

// guestPassed is the last line of a guest in which nothing has failed.
const guestPassed = "the guest has passed"

// kernelScript prints a directory with Debian 12's kernel and its modules for FUSE and autofs,
// and fetches them if they are missing.
const kernelScript = `set -eu
cache=${XDG_CACHE_HOME:-${HOME:-/tmp}/.cache}/lcfs-tools
kernel=$cache/linux-6.1-autofs
if [ ! -d "$kernel" ]; then
  mkdir -p "$cache"
  new=$(mktemp -d "$kernel.XXXXXX")
  trap 'rm -rf "$new"' EXIT
  cd "$new"
  download() {
    package=$(apt-cache depends linux-image-amd64 | awk '/Depends: linux-image-6\.1\./ { print $2; exit }')
    [ -n "$package" ] && apt-get download -qq "$package"
  }
  download || { apt-get update -qq && download; } ||
    { echo "the package lists of this machine have no Linux 6.1, as those of Debian 12 do"; exit 1; } >&2
  dpkg-deb --fsys-tarfile linux-image-*.deb | tar -x --wildcards --transform 's|.*/||' --transform 's|^vmlinuz.*|vmlinuz|' \
    './boot/vmlinuz-*' '*/fuse.ko' '*/autofs4.ko'
  rm linux-image-*.deb
  mv -T "$new" "$kernel" || [ -d "$kernel" ] # another test may have been quicker
fi
echo "$kernel"`

// TestDebian12 runs some checks on Debian 12's kernel, in QEMU: it does less for FUSE filesystems
// than those of today.
func TestDebian12(t *testing.T) {
	if directory == os.Getenv("LCFS_TEST_DIR") {
		t.Skip("the checks do not run on lcfs here")
	}
	missing := t.Skip
	if os.Getenv("CI") == "true" {
		missing = t.Fatal
	}
	if runtime.GOARCH != "amd64" {
		t.Skip("the kernel is for amd64")
	}
	if _, err := exec.LookPath("qemu-system-x86_64"); err != nil {
		missing("qemu-system-x86_64 is missing; install the package qemu-system-x86")
	}
	find := exec.Command("bash", "-c", kernelScript)
	var said bytes.Buffer
	find.Stderr = &said
	dir, err := find.Output()
	if err != nil {
		missing("Debian 12's kernel is missing: ", err, "\n", said.String())
	}
	kernel := strings.TrimSpace(string(dir))

	files := filepath.Join(t.TempDir(), "files")
	must(t, os.WriteFile(files, buildInitramfs(t, map[string]string{
		"init": "/proc/self/exe", "lcfs": "../../bin/lcfs", "fuse.ko": filepath.Join(kernel, "fuse.ko"),
		"autofs4.ko": filepath.Join(kernel, "autofs4.ko")}), 0o600))
	// The emulated processor is slow already. With a small share of a real one, mounts time out.
	machine := exec.Command("nice", "-n", "-10", "qemu-system-x86_64", "-accel", "tcg", "-cpu", "max", "-m", "1500",
		"-nographic", "-no-reboot", "-nic", "none", "-kernel", filepath.Join(kernel, "vmlinuz"), "-initrd", files,
		"-append", "console=ttyS0 quiet panic=-1 "+inGuest+"=1")
	machine.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err := machine.CombinedOutput()
	must(t, err)
	console := strings.ReplaceAll(string(out), "\r", "")
	t.Log(console)
	if !regexp.MustCompile(`(?m)^PASS$`).MatchString(console) || !strings.Contains(console, guestPassed) {
		t.Error("the checks did not pass")
	}
}

// buildInitramfs returns an initramfs with programs, by name.
func buildInitramfs(t *testing.T, files map[string]string) []byte {
	t.Helper()
	var b bytes.Buffer
	put := func(name string, content []byte) {
		fmt.Fprintf(&b, "070701%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%s\x00", 0, unix.S_IFREG|0o755, 0, 0, 1,
			0, len(content), 0, 0, 0, 0, len(name)+1, 0, name)
		b.Write(make([]byte, -b.Len()&3))
		b.Write(content)
		b.Write(make([]byte, -b.Len()&3))
	}
	for name, path := range files {
		content, err := os.ReadFile(path)
		must(t, err)
		program, err := elf.NewFile(bytes.NewReader(content))
		must(t, err)
		if libs, _ := program.ImportedLibraries(); len(libs) > 0 {
			t.Fatalf("%s needs %v; build it with CGO_ENABLED=0, as scripts/test does", path, libs)
		}
		put(name, content)
	}
	put("TRAILER!!!", nil)
	return b.Bytes()
}

// runGuest is all that runs on that machine: it mounts lcfs on an automount, has this program run
// checks there, and lets the mount expire.
func runGuest() error {
	for _, m := range []struct{ fs, dir string }{{"proc", "/proc"}, {"devtmpfs", "/dev"}, {"tmpfs", "/tmp"}} {
		if err := errors.Join(os.MkdirAll(m.dir, 0o755), unix.Mount(m.fs, m.dir, m.fs, 0, "")); err != nil {
			return fmt.Errorf("mount %s: %w", m.dir, err)
		}
	}
	for _, path := range []string{"/fuse.ko", "/autofs4.ko"} {
		module, err := os.Open(path)
		if err != nil {
			return err
		}
		if err := errors.Join(unix.FinitModule(int(module.Fd()), "", 0), module.Close()); err != nil {
			return fmt.Errorf("load %s: %w", path, err)
		}
	}
	if err := errors.Join(os.Mkdir("/mnt", 0o755), enableLoopback()); err != nil {
		return fmt.Errorf("prepare the machine: %w", err)
	}
	auto, err := newAutomount("/mnt")
	if err != nil {
		return fmt.Errorf("mount autofs: %w", err)
	}
	if err := runInGuest(context.Background(), "/lcfs", "mount", "--data-dir", "/tmp/data", "--state-dir", "/tmp/state",
		"--replicas", "1", "/mnt"); err != nil {
		return err
	}
	if err := runInGuest(context.Background(), "/init", "-test.v", "-test.run="+guestChecks); err != nil {
		return err
	}
	if err := auto.expire(); err != nil {
		return fmt.Errorf("unmount the idle automount: %w", err)
	}
	fmt.Println(guestPassed)
	return nil
}

func runInGuest(ctx context.Context, program string, args ...string) error {
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = []string{"LCFS_TEST_DIR=/mnt", "HOME=/tmp", "PATH=/"}
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s: %w", program, err)
	}
	return nil
}

// enableLoopback lets the machine reach itself.
func enableLoopback() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM, 0)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo)
}
