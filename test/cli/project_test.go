package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"lcfs/fs"
	"lcfs/test/cluster"
)

// projects returns the list of projects by their paths, with @ for the home.
func (h *home) projects(t *testing.T, args ...string) map[string]fs.Project {
	t.Helper()
	var list []struct {
		fs.Project
		Path string `json:"path"`
	}
	must(t, json.Unmarshal([]byte(h.run(t, append([]string{"project", "list", "--json"}, args...)...)), &list))
	found := map[string]fs.Project{}
	for _, p := range list {
		found[strings.Replace(p.Path, h.dir, "@", 1)] = p.Project
	}
	return found
}

// says runs a command, and checks its exit status and parts of its stderr, with @ for the home.
func (h *home) says(t *testing.T, cmd *exec.Cmd, status int, parts ...string) {
	t.Helper()
	h.start(t, cmd)(status, parts...)
}

// start is like says, but leaves the wait and the checks to the function that it returns.
func (h *home) start(t *testing.T, cmd *exec.Cmd) func(status int, parts ...string) {
	t.Helper()
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Process.Kill() })
	return func(status int, parts ...string) {
		t.Helper()
		err := cmd.Wait()
		said := strings.ReplaceAll(stderr.String(), h.dir, "@")
		wrong := cmd.ProcessState.ExitCode() != status || len(parts) == 0 && said != ""
		for _, part := range parts {
			wrong = wrong || !strings.Contains(said, part)
		}
		if wrong {
			t.Errorf("%q: %v, and says %q; want status %d and %q", cmd.Args[1:], err, said, status, parts)
		}
	}
}

func (h *home) project(args ...string) *exec.Cmd {
	return h.command(append([]string{"project"}, args...)...)
}

// TestProject creates, changes, lists and deletes projects.
func TestProject(t *testing.T) {
	h := newHome(t)
	point := h.mount(t, "mnt")
	h.env = append(h.env, "LCFS_REPLICAS=7") // a setting of masters, not of projects
	// the kernel has cached the listing, and that the name is absent
	h.shell(t, `set -e; program=$PWD/../../bin/lcfs; export `+strings.Join(h.env, " ")+`; cd "$1"
		mkdir team plain; chgrp 77 team; chmod 2770 team; setfacl -d -m u:55:rwx team; umask 027
		for dir in team plain; do
			mkdir $dir/usual; ls $dir; test ! -e $dir/films
			$program project create $dir/films/ --quota "2 t" --files 1M
			test -d $dir/films; ls $dir | grep -q films
			test "$(getfacl -n $dir/films | tail -n +2)" = "$(getfacl -n $dir/usual | tail -n +2)"
		done; rmdir plain/films`, point)
	h.write(t, "mnt/team/films/sub/file", "12345")
	p := h.projects(t, point)["@/mnt/team/films"]
	if p.Bytes.Used != 5 || p.Bytes.Limit != 2<<40 || p.Files.Used != 3 || p.Files.Limit != 1e6 || p.Replicas == 7 {
		t.Errorf("the project is %+v", p)
	}

	must(t, os.Symlink("mnt/team/films/sub", h.dir+"/link"))
	h.says(t, h.project("set", "@/link/..", "--quota", "4", "--files", "none", "--replicas", "2", "--label", "a\u202e"), 0,
		"holds 5 B, more than its quota", "2 replicas need as many chunkservers, and the cluster has 1")
	bound := h.point(t, "bound")
	must(t, syscall.Mount(point+"/team", bound, "", syscall.MS_BIND, ""))
	h.says(t, h.project("create", "@/bound/films/\x1b[2J\xff"), 0)
	h.says(t, h.project("set", "@/bound/films", "--replicas", "default"), 0)
	must(t, syscall.Unmount(bound, 0))
	list := h.run(t, "project", "list", "--mount", point)
	for _, want := range []string{point + `/team/films/\x1b[2J\xff `, `a\u202e`, " 4 B "} {
		if !strings.Contains(list, want) {
			t.Errorf("the list lacks %q:\n%s", want, list)
		}
	}
	projectRefusals(t, h, point)

	h.says(t, h.project("delete", "@/mnt/team/films"), 0)
	wantContent(t, point+"/team/films/sub/file", "12345")
	open, err := os.Create(point + "/team/films/\x1b[2J\xff/open")
	must(t, err)
	must(t, os.RemoveAll(point+"/team"))
	if list := h.run(t, "project", "list", point); !strings.Contains(list, "(removed)") {
		t.Errorf("with a file open in a removed project, the list is\n%s", list)
	}
	must(t, open.Close())
	cluster.Wait(t, "the projects to go", func() error {
		if list := h.run(t, "project", "list", point, "--json"); list != "[]" {
			return fmt.Errorf("the list is %s", list)
		}
		return nil
	})
	h.run(t, "umount", point)
}

func projectRefusals(t *testing.T, h *home, point string) {
	h.run(t, "snapshot", "create", "before")
	deep := "@/mnt/team"
	for range 8 {
		deep += "/d"
		h.run(t, "project", "create", deep, "--files", "10")
	}
	friend := letIn(t, h, point, "friend")
	for want, args := range map[string][]string{
		"it lies in the project @/mnt/team/films; ": {"delete", "@/mnt/team/films/sub"},
		"the directory is no project; ":             {"set", "@/mnt/team", "--quota", "1G"},
		"is the top of the volume":                  {"create", "@/mnt", "--yes"},
		"it is a project already; ":                 {"create", "@/mnt/team/films", "--yes"},
		"contains the project @/mnt/team/d; ":       {"create", "@/mnt/team", "--yes"},
		"lcfs has mounted nothing there":            {"create", "@/new"},
		"leads into the snapshots":                  {"delete", "@/mnt/team/.snapshots/before/films"},
		"make its parent directory first":           {"create", "@/mnt/none/new"},
		"give a directory":                          {"create", "@/mnt/team/films/sub/file"},
		"which no quota may hinder":                 {"create", "@/mnt/lost+found"},
		"projects can lie 8 deep":                   {"create", deep + "/d"},
		"lcfs key add --projects":                   {"create", "@/friend/new"},
	} {
		h.says(t, h.project(args...), 1, want)
	}
	h.says(t, h.project("set", "@/mnt/team/films"), 2, "expected --quota")
	h.says(t, h.project("create", "@/mnt/new", "--quota", "0"), 2, "or none for no limit")
	if list := h.projects(t, friend+"/team/films/sub"); len(list) != 1 {
		t.Errorf("around a directory of the other machine are %+v", list)
	}
	h.run(t, "umount", friend)
}

// TestProjectOfUser has an ordinary user create projects, but only where that user may write.
func TestProjectOfUser(t *testing.T) {
	h := newUser(t)
	point := h.point(t, "mnt")
	h.run(t, "mount", point)
	h.shell(t, `set -e; cd "$1"; mkdir -m 555 closed; mkdir -p old/sub; echo x >old/sub/file; touch old/secret
		setfacl -m u:55:r old/sub/file; setfattr -n user.a -v b old/sub/file
		chmod 400 old/sub/file; chmod 500 old/sub; chmod 0 old/secret`, point)
	h.says(t, h.project("create", "@/mnt/closed/new"), 1, "permission denied; give yourself the right")
	h.says(t, h.project("create", "@/mnt/old", "--yes"), 1, "open @/mnt/old/secret: permission denied; ")
	h.shell(t, `set -e; cd "$1"; test "$(ls -A | xargs)" = "closed old"; rm old/secret`, point)
	h.says(t, h.project("create", "@/mnt/old", "--yes"), 0, "rm -rf @/mnt/old.before\n")
	h.shell(t, `getfattr -n user.a "$1"/old/sub/file`, point)
	if list := h.projects(t); list["@/mnt/old"].Files.Used != 3 {
		t.Errorf("the projects are %+v", list)
	}
	h.run(t, "umount", point)
}
