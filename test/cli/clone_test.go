package cli

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strings"
	"testing"
)

// TestClone has an ordinary user clone a tree that is partly another's, and not what cannot be.
func TestClone(t *testing.T) {
	h := newUser(t)
	point := h.point(t, "mnt")
	h.run(t, "mount", point)
	h.shell(t, `set -e; cd "$1"; mkdir -p src/sub; echo content >src/file; ln src/file src/sub/link; ln -s file src/symlink
		dd if=/dev/urandom of=src/sub/large bs=1M count=20 status=none; chmod 500 src/sub; touch -d 2001-02-03 src/file`, point)
	if got := h.run(t, "clone", point+"/src", point+"/new"); got != "6 files and directories, 20 MiB" {
		t.Errorf("it says %q", got)
	}
	h.shell(t, `set -e; cd "$1"; diff -r --no-dereference src new; ls -lR --time-style=full-iso src >"$2"/was
		ls -lR --time-style=full-iso new | sed s/^new/src/ | diff "$2"/was -`, point, h.dir)
	large := func(name string) string { // which chunks have it
		_, chunks, _ := strings.Cut(h.run(t, "info", point+name), "CHUNK")
		return chunks
	}
	if a, b := large("/src/sub/large"), large("/new/sub/large"); a != b {
		t.Errorf("the copy has bytes of its own:\n%s\n%s", a, b)
	}
	for _, c := range []struct{ from, to, want string }{
		{"/src", "/new", "make @/mnt/new: it is there already; choose another name"},
		{"/src", "/src/sub/new", "make @/mnt/src/sub/new: the copy would be inside @/mnt/src; choose a place outside of it"},
		{"/src", "/none/new", "make @/mnt/none/new: no such file or directory; make its parent directory first"},
		{"/src", "/../new", "make @/mnt/../new: @/mnt/src is in the mount @/mnt, and the target is not; choose a place there, or use 'cp -a'"},
	} {
		if got := h.refused(t, 1, "clone", point+c.from, point+c.to); got != "lcfs: "+c.want {
			t.Errorf("got %s\nwant lcfs: %s", got, c.want)
		}
	}
	h.shell(t, `chmod -R u+w "$1"`, point)
	h.run(t, "umount", point)
}

// shell runs a script as the home's user.
func (h *home) shell(t *testing.T, script string, args ...string) {
	t.Helper()
	words := slices.Concat(h.as, []string{"sh", "-c", script, "sh"}, args)
	c := exec.Command(words[0], words[1:]...)
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}

// TestCloneInterrupted kills a clone in the middle, and presses Ctrl-C in another. The new name is
// there only with all that belongs to it, and the same command works then.
func TestCloneInterrupted(t *testing.T) {
	const files = 2000
	h := newHome(t)
	point := h.mount(t, "mnt")
	must(t, os.Mkdir(point+"/src", 0o755))
	for i := range files {
		must(t, os.WriteFile(fmt.Sprint(point, "/src/", i), nil, 0o600))
	}
	list := func(dir string) []string {
		f, err := os.Open(dir)
		must(t, err)
		defer f.Close()
		names, err := f.Readdirnames(-1)
		must(t, err)
		return names
	}
	for _, sig := range []os.Signal{os.Kill, os.Interrupt} {
		for { // until it is interrupted before it is done
			before := len(list(point))
			cmd := h.command("clone", point+"/src", point+"/new")
			var said strings.Builder
			cmd.Stderr = &said
			must(t, cmd.Start())
			for len(list(point)) == before {
				runtime.Gosched()
			}
			_ = cmd.Process.Signal(sig) // it may have ended
			if cmd.Wait() == nil {
				must(t, os.RemoveAll(point+"/new"))
				continue
			}
			if _, err := os.Lstat(point + "/new"); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("%v: the new name has %d of %d files, %v", sig, len(list(point+"/new")), files, err)
			}
			if sig == os.Interrupt {
				want := "lcfs: clone " + point + "/src: interrupted, and " + point + "/new was not made; run it again\n"
				if names := list(point); !strings.HasSuffix(said.String(), want) || len(names) != 1 {
					t.Errorf("it says %q, want %q, and leaves %q", said.String(), want, names)
				}
			}
			break
		}
		h.run(t, "clone", point+"/src", point+"/new")
		if names := list(point); len(names) != 2 || len(list(point+"/new")) != files {
			t.Errorf("%v: the next clone has %d files, and leaves %q", sig, len(list(point+"/new")), names)
		}
		must(t, os.RemoveAll(point+"/new"))
	}
	h.run(t, "umount", point)
}
