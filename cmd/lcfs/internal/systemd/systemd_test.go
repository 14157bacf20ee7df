package systemd

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestUnit has the names that 'systemd-escape --path --suffix=mount' prints.
func TestUnit(t *testing.T) {
	for point, want := range map[string]string{
		"/":              "-.mount",
		"/mnt//team/":    "mnt-team.mount",
		"/.a/.b/c-d e_f": `\x2ea-.b-c\x2dd\x20e_f.mount`,
		`/ü\:%`:          `\xc3\xbc\x5c:\x25.mount`,
	} {
		if got := (Mount{Point: point}).Unit(); got != want {
			t.Errorf("the unit of %s is %s, want %s", point, got, want)
		}
	}
}

func TestCallerIn(t *testing.T) {
	for groups, want := range map[string]Caller{
		"0::/user.slice/user-1000.slice/session-3.scope\n":                             Session,
		"0::/user.slice/user-1000.slice/user@1000.service/app.slice/konsole.service\n": Session,
		"0::/\n":                            Session,
		"0::/system.slice/mnt-team.mount\n": MountUnit,
		"0::/system.slice/system-a.slice/a@b.service/job.scope\n":         Service,
		"4:memory:/\n1:name=systemd:/system.slice/backup.service\n0::/\n": Service,
	} {
		if got := callerFromCgroups(groups); got != want {
			t.Errorf("the caller in %q is %d, want %d", groups, got, want)
		}
	}
}

func TestParseFstab(t *testing.T) {
	got := ParseFstab(`# lcfs /no lcfs defaults
/dev/sda1 / ext4 defaults 0 1

a,b:/	/none/by\040hand/  fuse.lcfs  nofail,_netdev 0 0
lcfs /none/data lcfs
lcfs /short`)
	want := []Line{{"a,b:/", "/none/by hand", "nofail,_netdev"}, {"lcfs", "/none/data", ""}}
	if !slices.Equal(got, want) || !got[0].Network() || got[1].Network() {
		t.Errorf("the lines are %q, want %q, and only the first for the network", got, want)
	}
}

// TestDropIn has the data behind a link to a disk that is not mounted yet.
func TestDropIn(t *testing.T) {
	dir := t.TempDir()
	if err := os.Symlink("disk/100% lcfs", dir+"/link"); err != nil {
		t.Fatal(err)
	}
	got := strings.ReplaceAll(Mount{Dirs: []string{dir + "/link/data"}}.DropIn(), dir, "")
	if want := "[Unit]\nRequiresMountsFor=\"/link/data\" \"/disk/100%% lcfs/data\"\n"; !strings.HasSuffix(got, want) {
		t.Errorf("the drop-in is\n%s\nwant\n%s", got, want)
	}
}

// fakeRun puts a script in the place of systemd-run.
func fakeRun(t *testing.T, script string) {
	t.Helper()
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/systemd-run", []byte("#!/bin/sh\n"+script+"\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
}

// TestScopeNamesDiffer has two mounts started under one process id.
func TestScopeNamesDiffer(t *testing.T) {
	fakeRun(t, "exit 0")
	first, _ := Mount{Point: "/a"}.Scope(t.Context())
	second, err := Mount{Point: "/a"}.Scope(t.Context())
	if err != nil || slices.Equal(first, second) {
		t.Errorf("the scopes are %q and %q, %v", first, second, err)
	}
}

// TestScopeNeverStarts has a systemd-run that waits for another unit.
func TestScopeNeverStarts(t *testing.T) {
	fakeRun(t, "exec sleep 600")
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	scope, err := Mount{Point: "/a"}.Scope(ctx)
	if scope != nil || err == nil || !strings.Contains(err.Error(), "list-jobs") {
		t.Errorf("the scope is %q, %v", scope, err)
	}
}
