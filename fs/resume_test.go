package fs

import (
	"bufio"
	"bytes"
	"compress/gzip"
	"flag"
	"io"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"lcfs/fs/internal/session"
	"lcfs/internal/handover"
	"lcfs/pkg/fault"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

var saveLayout = flag.String("save-layout", "", "a new directory in testdata, for a memory of the present layout")

// ownHolder is a holder in this process. It drops notifications.
type ownHolder struct{ files sync.Map }

func (h *ownHolder) Keep(name string, fd int) error {
	fd, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	h.Drop(name)
	h.files.Store(name, os.NewFile(uintptr(fd), name))
	return err
}

func (h *ownHolder) Take(name string) *os.File {
	f, _ := h.files.LoadAndDelete(name)
	file, _ := f.(*os.File)
	return file
}

func (h *ownHolder) Drop(name string)   { h.Take(name).Close() }
func (h *ownHolder) Notify([]byte, int) {}

const unsynced = "bytes without a sync"

// busyMemory returns the shared memory of a mount in the middle of its work. A program has a
// directory open, and a locked file with unsynced bytes. One commit has no result, and one change
// is in no commit yet.
func busyMemory(t *testing.T) (*Volume, []byte) {
	needFUSE(t)
	cfg, dir, holder := newConfig(t), t.TempDir(), &ownHolder{}
	cfg.Holder, cfg.Fault = holder, new(fault.Set)
	v := openVolume(t, cfg)
	m, err := v.Mount(dir, false, false)
	must(t, err)
	waitFor(t, v, true)
	program := exec.Command("sh", "-ec", `cd "$1"; exec 3<>file 4<.; flock 3; sync file; echo
read go; printf "$2" >&3; mkdir sent; read go; ln -s sent pending`, "sh", dir, unsynced)
	in, _ := program.StdinPipe()
	out, _ := program.StdoutPipe()
	must(t, program.Start())
	_, err = bufio.NewReader(out).ReadString('\n')
	must(t, err)
	stopAt := func(point string) (release func()) {
		reached, release := cfg.Fault.Block(point, cfg.Fault.Hits(point)+1)
		_, _ = io.WriteString(in, "\n")
		<-reached
		return release
	}
	releases := []func(){stopAt("journal.answered"), stopAt("journal.recorded")}
	image, err := io.ReadAll(holder.Take(handover.Shared))
	for _, release := range releases {
		release()
	}
	must(t, err)
	must(t, program.Wait())
	must(t, m.Unmount())
	must(t, v.Close(bg))
	return v, image
}

// collectSecrets collects the first 32 bytes of all byte strings that can be reached from v.
func collectSecrets(v reflect.Value, found map[[32]byte]bool, seen map[unsafe.Pointer]bool) {
	switch v.Kind() {
	case reflect.Pointer, reflect.Interface:
		if v.Kind() == reflect.Pointer {
			if seen[v.UnsafePointer()] {
				return
			}
			seen[v.UnsafePointer()] = true
		}
		collectSecrets(v.Elem(), found, seen)
	case reflect.Struct:
		for i := range v.NumField() {
			collectSecrets(v.Field(i), found, seen)
		}
	case reflect.Map:
		for it := v.MapRange(); it.Next(); {
			collectSecrets(it.Value(), found, seen)
		}
	case reflect.Slice, reflect.Array:
		if v.Type().Elem().Kind() != reflect.Uint8 {
			for i := range v.Len() {
				collectSecrets(v.Index(i), found, seen)
			}
		} else if v.Len() >= 32 {
			var key [32]byte
			for i := range key {
				key[i] = byte(v.Index(i).Uint())
			}
			found[key] = true
		}
	}
}

func TestNoKeyInSharedMemory(t *testing.T) {
	v, image := busyMemory(t)
	volumeKeys, err := v.ring.Keys(0, v.ring.Write(0))
	must(t, err)
	found := map[[32]byte]bool{}
	collectSecrets(reflect.ValueOf([]any{v.cfg.Keys, volumeKeys}), found, map[unsafe.Pointer]bool{})
	delete(found, [32]byte{})
	checked := 0
	for key := range found {
		if bytes.Contains(v.shown, key[:]) || key == [32]byte(v.ID()) { // the masters have these, too
			continue
		}
		if checked++; bytes.Contains(image, key[:]) {
			t.Errorf("the shared memory has the secret %x", key)
		}
	}
	if checked < 4 || !bytes.Contains(image, []byte(unsynced)) {
		t.Errorf("the test looks in the wrong place, or for only %d secrets", checked)
	}
}

// TestLayout takes over a memory of the present layout, and one of each released layout.
func TestLayout(t *testing.T) {
	v, image := busyMemory(t)
	inheritBusy(t, v.cfg.Keys, image)
	if *saveLayout != "" {
		var packed bytes.Buffer
		w := gzip.NewWriter(&packed)
		_, _ = w.Write(image)
		must(t, w.Close())
		must(t, os.Mkdir(*saveLayout, 0o755))
		must(t, os.WriteFile(*saveLayout+"/memory.gz", packed.Bytes(), 0o644))
		must(t, v.cfg.Keys.Save(*saveLayout+"/volume.key"))
	}
	released, _ := filepath.Glob("testdata/layout-*")
	if len(released) == 0 {
		t.Fatal("testdata has no memory")
	}
	for _, dir := range released {
		t.Run(filepath.Base(dir), func(t *testing.T) {
			text, err := os.ReadFile(dir + "/volume.key")
			must(t, err)
			private := filepath.Join(t.TempDir(), "volume.key") // git keeps no file modes
			must(t, os.WriteFile(private, text, 0o600))
			id, err := keys.LoadIdentity(private)
			must(t, err)
			packed, err := os.ReadFile(dir + "/memory.gz")
			must(t, err)
			r, err := gzip.NewReader(bytes.NewReader(packed))
			must(t, err)
			image, err := io.ReadAll(r)
			must(t, err)
			inheritBusy(t, id, image)
		})
	}
}

// inheritBusy checks what a process makes of the result of busyMemory, before it says hello.
func inheritBusy(t *testing.T, id *keys.Identity, image []byte) {
	path := filepath.Join(t.TempDir(), "memory")
	must(t, os.WriteFile(path, image, 0o600))
	inherit := func() *handover.Memory {
		file, err := os.OpenFile(path, os.O_RDWR, 0)
		must(t, err)
		shared, err := handover.Inherit(file)
		must(t, err)
		t.Cleanup(shared.Close)
		return shared
	}
	cfg := Config{Identity: &pki.Identity{}, Keys: id, Holder: &ownHolder{}, Log: slog.New(slog.DiscardHandler)}
	v := newVolume(cfg, inherit())
	defer v.servers.Close()
	defer v.prober.Close()
	_, err := v.inheritParts(-1, handover.Reason{}) // without a kernel, no request is open
	must(t, err)
	v.joined = true
	held := v.Locks()
	if len(held) != 1 || !held[0].Flock || !held[0].Write {
		t.Fatalf("the locks are %v, want one exclusive flock", held)
	}
	file := held[0].Ino
	v.Holdings(func(h session.Holdings) {
		// beside the file: the root, and the two new inodes
		if !slices.Contains(h.Open, file) || len(h.Open) != 4 || !slices.Equal(h.Write, []lcfs.Ino{lcfs.WholeVolume}) {
			t.Errorf("the hello would claim %+v", h)
		}
	})
	got := make([]byte, len(unsynced))
	if _, err := v.data.Read(bg, file, lcfs.FID{}, 0, got, int64(len(got))); err != nil || string(got) != unsynced {
		t.Errorf("the file has %q: %v", got, err)
	}
	after := inherit()
	if commands, handles := after.Inherited(handover.Command), after.Inherited(handover.Handle); len(commands) != 2 ||
		len(handles) != 2 {
		t.Errorf("%d commands and %d handles, want 2 of each", len(commands), len(handles))
	}
}
