package cli

import (
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

// wantPast checks whether a mount shows the snapshot "before" with the deleted file "gone".
func wantPast(t *testing.T, point string, shown bool) {
	t.Helper()
	for _, name := range []string{"before", "latest", ".backup/latest"} {
		_, err := os.ReadFile(point + "/.snapshots/" + name + "/gone")
		if shown && err != nil || !shown && !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s/.snapshots/%s: %v; want it shown: %v", point, name, err, shown)
		}
	}
	if _, err := os.Lstat(point + "/.snapshots"); (err == nil) != shown {
		t.Errorf("%s/.snapshots: %v; want it shown: %v", point, err, shown)
	}
}

// makePast takes the snapshot that wantPast looks for.
func makePast(t *testing.T, h *home, point string) {
	must(t, os.WriteFile(point+"/gone", []byte("secret"), 0o644))
	h.run(t, "snapshot", "create", "before")
	must(t, os.Remove(point+"/gone"))
}

// TestMountWithoutSnapshots has one process serve mounts with and without snapshots, and looks for
// the past in each: by name, by file handle and with commands, also after takeovers.
func TestMountWithoutSnapshots(t *testing.T) {
	h := held{home: newHome(t)}
	first, on := h.mount(t, "first", "--snapshots=off"), h.mount(t, "on")
	third := h.mount(t, "third", "-o", "snapshots=off")
	makePast(t, h.home, on)
	check := func() {
		t.Helper()
		wantPast(t, first, false)
		wantPast(t, on, true)
		wantPast(t, third, false)
	}
	check()
	refusesOlderWorkers(t, h)
	refusesName(t, first)
	refusesHandles(t, on, first)
	for _, args := range [][]string{
		{"restore-files", first + "/gone", "--from", "before", "--yes"},
		{"snapshot", "diff", "before", "now", first},
		{"log", first},
		{"clone", first + "/.snapshots/before", first + "/clone"},
		{"verify", first + "/.snapshots/before"},
	} {
		const why = ": the mount has --snapshots=off; use a mount of the volume without that option"
		if got := h.refused(t, 1, args...); !strings.HasSuffix(got, why) {
			t.Errorf("%v: %s", args, got)
		}
	}
	if got := h.refused(t, 1, "mount", "-o", "remount,snapshots=off", on); !strings.Contains(got, "cannot turn") {
		t.Errorf("a remount: %s", got)
	}

	_, worker := h.pair(t)
	must(t, syscall.Kill(worker, syscall.SIGKILL))
	check()
	h.run(t, "mount", "--replace", on)
	check()

	// restore-files has a setting of the same name
	h.env = append(h.env, "LCFS_SNAPSHOTS=of")
	h.refused(t, 2, "mount", h.dir)
	h.env = append(h.env, "LCFS_SNAPSHOTS=.snap")
	fourth := h.mount(t, "fourth")
	wantPast(t, fourth, true)
	h.env = append(h.env, "LCFS_SNAPSHOTS=off")
	fifth := h.mount(t, "fifth")
	wantPast(t, fifth, false)
	h.run(t, "restore-files", on+"/gone", "--from", "before", "--yes")
	for _, point := range []string{first, on, third, fourth, fifth} {
		h.run(t, "umount", point)
	}
}

// refusesOlderWorkers checks the layouts. Releases that would show the snapshots take over only
// layout 1, and may still have the one mount with snapshots.
func refusesOlderWorkers(t *testing.T, h held) {
	if layouts := memoryLayouts(t, h); !slices.Equal(layouts, []uint64{1, 2, 2}) {
		t.Errorf("the mounts have the layouts %v", layouts)
	}
}

// memoryLayouts returns the layouts of the mounts' shared memories, sorted.
func memoryLayouts(t *testing.T, h held) []uint64 {
	_, worker := h.pair(t)
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", worker))
	must(t, err)
	byInode := map[uint64]uint64{} // the worker may have a memory open twice
	for _, file := range files {
		if name, _ := os.Readlink(file); strings.HasPrefix(name, "/memfd:lcfs ") {
			f, err := os.Open(file)
			must(t, err)
			var layout uint64
			var st unix.Stat_t
			must(t, errors.Join(binary.Read(f, binary.NativeEndian, &layout), f.Close(), unix.Stat(file, &st)))
			byInode[st.Ino] = layout
		}
	}
	return slices.Sorted(maps.Values(byInode))
}

// refusesName tries each way of creating .snapshots in a mount without snapshots.
func refusesName(t *testing.T, point string) {
	file, name := point+"/file", point+"/.snapshots"
	must(t, os.WriteFile(file, nil, 0o644))
	for call, err := range map[string]error{"mkdir": os.Mkdir(name, 0o755), "open": os.WriteFile(name, nil, 0o644),
		"symlink": os.Symlink("file", name), "link": os.Link(file, name), "rename": os.Rename(file, name),
		"mknod": unix.Mkfifo(name, 0o644)} {
		if !errors.Is(err, unix.EPERM) {
			t.Errorf("%s of .snapshots: %v, want EPERM", call, err)
		}
	}
}

// refusesHandles offers a mount without snapshots the handles that another mount has given out.
func refusesHandles(t *testing.T, on, off string) {
	at, err := os.Open(off)
	must(t, err)
	defer at.Close()
	for _, name := range []string{"", "before", "before/gone", "latest", ".backup", ".backup/latest/gone", ".utc"} {
		handle, _, err := unix.NameToHandleAt(unix.AT_FDCWD, on+"/.snapshots/"+name, 0)
		must(t, err)
		if _, err := unix.OpenByHandleAt(int(at.Fd()), handle, unix.O_PATH); !errors.Is(err, unix.ESTALE) {
			t.Errorf("the handle of .snapshots/%s: %v, want ESTALE", name, err)
		}
	}
}
