package cli

import (
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
)

// wantPrinted runs a script in dir as a user and a group, and compares the words that it prints.
func wantPrinted(t *testing.T, uid, gid uint32, dir, script, want string) {
	t.Helper()
	cmd := exec.Command("sh", "-ec", "cd /proc/self/fd/3; "+script)
	at, err := os.Open(dir)
	must(t, err)
	defer at.Close()
	cmd.ExtraFiles = []*os.File{at}
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: gid}}
	out, err := cmd.CombinedOutput()
	if got := strings.Join(strings.Fields(string(out)), " "); err != nil || got != want {
		t.Errorf("%s in %s prints %q, %v; want %q", script, dir, got, err, want)
	}
}

// TestOwnersOfTwoMachines has a person who is 1000:100 in one mount and 1001:101 in another.
func TestOwnersOfTwoMachines(t *testing.T) {
	if _, err := exec.LookPath("setfacl"); err != nil || os.Geteuid() != 0 {
		t.Skip("needs root and setfacl")
	}
	h := held{home: newHome(t)}
	laptop := h.mount(t, "laptop", "--map-user", "1000:1001", "--map-group", "100:101")
	desk := h.mount(t, "desk") // it must not get the options of the first mount
	table := h.mount(t, "table", "-o", "map-user=1000:1001,map-user=7:8,snapshots=off")
	wantPrinted(t, 0, 0, desk, "mkdir -m 700 mine; chown 1000:100 mine; touch other; chown 1001:101 other", "")
	wantPrinted(t, 1001, 101, laptop, `cd mine; echo x >file; mkdir dir; ln -s file link; mkfifo pipe
		setfacl -m u:1001:r,u:7:r,g:101:r,d:u:1001:r dir; touch dir/heir`, "")
	wantPrinted(t, 0, 0, laptop, "touch given; chown 1001:101 given; cp -p other copy", "")
	h.run(t, "snapshot", "create", "before")
	check := func() {
		t.Helper()
		const owners = "stat -c %u:%g mine mine/* given | uniq; ls -n other copy | cut -d' ' -f3,4 | uniq"
		const lists = "getfacl -ncE mine/dir mine/dir/heir | grep ':[0-9]'"
		for _, dir := range []string{laptop, laptop + "/.snapshots/before"} {
			wantPrinted(t, 1001, 101, dir, owners, "1001:101 1000 100")
			wantPrinted(t, 1001, 101, dir, lists, "user:7:r-- user:1001:r-- group:101:r-- default:user:1001:r-- user:1001:r--")
			wantPrinted(t, 1000, 100, dir, "! test -r mine", "")
		}
		wantPrinted(t, 1000, 100, desk, owners, "1000:100 1001 101")
		wantPrinted(t, 1000, 100, desk, lists, "user:7:r-- user:1000:r-- group:100:r-- default:user:1000:r-- user:1000:r--")
		wantPrinted(t, 1001, 100, table, "stat -c %u:%g mine; getfacl -nc mine/dir | grep :8:",
			"1001:100 user:8:r--")
	}
	check()
	wantPrinted(t, 0, 0, laptop, "stat -c '%u %W' mine | cut -d' ' -f1", "1001") // the birth time needs another request
	if got := memoryLayouts(t, h); !slices.Equal(got, []uint64{1, 3, 3}) {
		t.Errorf("the mounts have the layouts %v; a release that ignores the maps takes over up to 2", got)
	}
	_, worker := h.pair(t)
	must(t, syscall.Kill(worker, syscall.SIGKILL))
	check()
	h.run(t, "mount", "--replace", desk)
	check()
	wantPrinted(t, 0, 0, desk, "chmod 600 given", "") // which closes its old version, too
	wantPrinted(t, 1001, 101, laptop, "cat .snapshots/before/given", "")
	wantPrinted(t, 1000, 100, laptop, "! cat .snapshots/before/given 2>/dev/null", "")

	for pairs, why := range map[string]string{"1000": "such as 1000:1001", "anna:1001": "such as 1000:1001",
		"0:1000": "root keeps", "1000:0": "root keeps", "1:4294967295": "is no id", "1:2,3:2": "an earlier pair"} {
		if got := h.refused(t, 2, "mount", "--map-user", pairs, h.dir); !strings.Contains(got, why) {
			t.Errorf("--map-user %s: %s", pairs, got)
		}
	}
	for _, point := range []string{laptop, desk, table} {
		h.run(t, "umount", point)
	}
}

// TestOwnerOfMappedMounter looks at the directories that no request of the kernel makes.
func TestOwnerOfMappedMounter(t *testing.T) {
	h := newUser(t)
	mapped, plain := h.point(t, "mapped"), h.point(t, "plain")
	h.run(t, "mount", mapped, fmt.Sprint("--map-user=1000:", nobody), fmt.Sprint("--map-group=100:", nobody))
	h.run(t, "project", "create", mapped+"/project")
	h.run(t, "mount", plain)
	out, err := exec.Command(h.as[0], append(h.as[1:], "stat", "-c", "%u:%g", plain, plain+"/project")...).CombinedOutput()
	if string(out) != "1000:100\n1000:100\n" {
		t.Errorf("the root and a project are stored with the owners %q, %v", out, err)
	}
	h.run(t, "umount", plain)
	h.run(t, "umount", mapped)
}
