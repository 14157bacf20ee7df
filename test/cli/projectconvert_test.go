package cli

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lcfs/pkg/fault"
	"lcfs/test/cluster"
)

// richTree makes $1/dir with all kinds of files, in a parent that passes on a group and a list.
const richTree = `set -e; mkdir -p "$1/dir/sub/empty"; cd "$1/dir"
	echo content >file; ln file sub/link; ln -s file symlink; mkfifo pipe; mknod device c 1 3
	echo shared >shared; ln shared ../outside; echo a >sparse; truncate -s 1G sparse; echo program >sub/setuid
	chown -h 55:66 . symlink pipe sub/setuid; chmod 6755 sub/setuid; chmod 1750 .; setfacl -d -m u:77:rx sub
	setfacl -m u:77:r file .; setfattr -n user.a -v b file .; setfattr -h -n trusted.a -v c symlink
	touch -h -d 2001-02-03 . * sub/*; chmod 500 sub
	chgrp 88 ..; chmod g+s ..; setfacl -d -m u:99:rwx ..`

// describeTree lists all that a conversion must keep.
func describeTree(t *testing.T, dir string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", `find . -printf '%p %y %m %U %G %s %b %T@ %l\n' | sort; stat -c %t,%T device
		find . | sort | xargs getfattr -h -d -m -; find . -samefile file | sort; cat file; head -c 9 sparse`)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return string(out)
}

func wantNames(t *testing.T, dir, want string) {
	t.Helper()
	list, err := os.ReadDir(dir)
	var names []string
	for _, e := range list {
		names = append(names, e.Name())
	}
	if got := strings.Join(names, " "); got != want || err != nil {
		t.Errorf("%s has %q, %v; want %q", dir, got, err, want)
	}
}

// TestProjectFromDirectory makes existing directories projects.
func TestProjectFromDirectory(t *testing.T) {
	h := newHome(t)
	point := h.mount(t, "mnt")
	t.Run("keeps all", func(t *testing.T) { convertAll(t, h, point+"/all") })
	t.Run("killed", func(t *testing.T) { convertKilled(t, h, point+"/killed") })
	t.Run("in use", func(t *testing.T) { convertInUse(t, h, point+"/used") })
	t.Run("full", func(t *testing.T) {
		h.run(t, "project", "create", "@/mnt/outer", "--quota", "15")
		h.write(t, "mnt/outer/dir/file", "0123456789")
		h.says(t, h.project("create", "@/mnt/outer/dir", "--yes"), 1, "needs room for the directory twice")
		wantNames(t, point+"/outer", "dir")
		wantContent(t, point+"/outer/dir/file", "0123456789")
	})
	t.Run("empty", func(t *testing.T) {
		must(t, os.MkdirAll(point+"/e/a b", 0o755))
		cmd := h.project("create", ".")
		cmd.Path, _ = filepath.Abs(cmd.Path)
		cmd.Dir = point + "/e/a b"
		h.says(t, cmd, 0, "enter the project: cd '@/mnt/e/a b'\n")
		wantNames(t, point+"/e", "a b")
	})
	h.run(t, "umount", point)
}

func convertAll(t *testing.T, h *home, in string) {
	h.shell(t, richTree, in)
	dir := in + "/dir"
	before := describeTree(t, dir)
	h.says(t, h.project("create", dir), 2, "stop all programs that use it", "--yes")
	answering := func(answer string) *exec.Cmd {
		person, program := openTerminal(t)
		_, err := person.WriteString(answer)
		must(t, err)
		cmd := h.project("create", dir, "--quota", "1", "--files", "2")
		cmd.Stdin = program
		return cmd
	}
	h.says(t, answering("\n"), 1, "must stop first", "nothing was changed")
	wantNames(t, in, "dir outside")
	h.says(t, answering("y\n"), 0, "rm -rf @/mnt/all/dir.before\n", "1 file, such as @/mnt/all/dir/shared\n",
		"more than its quota", "more than its limit")
	wantNames(t, in, "dir dir.before outside")
	for _, tree := range []string{dir, dir + ".before"} {
		if got := describeTree(t, tree); got != before {
			t.Errorf("%s is\n%s\nwant\n%s", tree, got, before)
		}
	}
	chunks := func(path string) string {
		_, chunks, _ := strings.Cut(h.run(t, "info", path), "CHUNK")
		return chunks
	}
	if a, b := chunks(dir+"/file"), chunks(dir+".before/file"); a != b {
		t.Errorf("the project has bytes of its own:\n%s\n%s", a, b)
	}
	if err := os.Mkdir(dir+"/more", 0o755); !errors.Is(err, syscall.EDQUOT) {
		t.Errorf("beyond the limit: %v", err)
	}
}

// convertKilled kills the command after each step. An earlier DIR.before must stay as it is.
func convertKilled(t *testing.T, h *home, in string) {
	h.write(t, "mnt/killed/dir/sub/file", "content")
	h.write(t, "mnt/killed/dir.before", "earlier")
	for _, step := range []string{"created", "filled", "exchanged"} {
		cmd := h.project("create", in+"/dir", "--yes", "--quota", "1M")
		cmd.Env = append(cmd.Env, "LCFS_FAULT=convert."+step+"=kill")
		h.says(t, cmd, -1)
		wantContent(t, in+"/dir/sub/file", "content")
		wantNames(t, in, ".dir.converting .dir.converting.lock dir dir.before")
	}
	h.says(t, h.project("create", in+"/dir", "--quota", "2M"), 0, "rm -rf @/mnt/killed/dir.before-2\n")
	wantNames(t, in, "dir dir.before dir.before-2")
	wantContent(t, in+"/dir.before-2/sub/file", "content")
	if list := h.projects(t, in); len(list) != 1 || list["@/mnt/killed/dir"].Bytes.Limit != 2<<20 {
		t.Errorf("the projects are %+v", list)
	}
}

func convertInUse(t *testing.T, h *home, in string) {
	h.write(t, "mnt/used/dir/sub/file", "first")
	bound := h.point(t, "bound")
	must(t, syscall.Mount(in+"/dir/sub", bound, "", syscall.MS_BIND, ""))
	h.says(t, h.project("create", in+"/dir", "--yes"), 1, "the mount at @/bound would stay")
	must(t, syscall.Unmount(bound, 0))
	f, err := os.OpenFile(in+"/dir/sub/file", os.O_WRONLY, 0)
	must(t, err)
	h.says(t, h.project("create", in+"/dir", "--yes"), 1,
		fmt.Sprintf("(process %d) has @/mnt/used/dir/sub/file open for writing", os.Getpid()))
	must(t, f.Close())

	// changeAt holds the command at a step, by a pipe in place of the file that it creates there
	changeAt := func(step string, reached func() bool, path, content string) func(int, ...string) {
		pipe := filepath.Join(t.TempDir(), "convert."+step+fault.Passed)
		must(t, syscall.Mkfifo(pipe, 0o600))
		cmd := h.project("create", in+"/dir", "--yes")
		cmd.Env = append(cmd.Env, "LCFS_FAULT="+filepath.Dir(pipe))
		ended := h.start(t, cmd)
		cluster.Wait(t, "the step "+step, func() error {
			if !reached() {
				return errors.New("not reached")
			}
			return nil
		})
		must(t, os.WriteFile(in+path, []byte(content), 0o600))
		_, err := os.ReadFile(pipe)
		must(t, err)
		return ended
	}
	changeAt("filled", func() bool {
		_, err := os.Stat(in + "/.dir.converting/sub/file")
		return err == nil
	}, "/dir/sub/file", "again")(1, "a program has changed @/mnt/used/dir/sub/file meanwhile")
	wantNames(t, in, "dir")
	wantContent(t, in+"/dir/sub/file", "again")

	old, err := os.Stat(in + "/dir")
	must(t, err)
	changeAt("exchanged", func() bool {
		hidden, err := os.Stat(in + "/.dir.converting")
		return err == nil && os.SameFile(old, hidden)
	}, "/.dir.converting/sub/file", "later")(0, "has changed @/mnt/used/dir/sub/file at the last moment")
	wantContent(t, in+"/dir.before/sub/file", "later")
}
