package cli

import (
	"os"
	"slices"
	"strings"
	"testing"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// wantKernelOptions compares those options of the mount at point that these tests vary.
func wantKernelOptions(t *testing.T, point, want string) {
	t.Helper()
	table, err := os.ReadFile("/proc/self/mounts")
	must(t, err)
	got := "no mount"
	for line := range strings.Lines(string(table)) {
		if f := strings.Fields(line); f[1] == point {
			got = strings.Join(slices.DeleteFunc(strings.Split(f[3], ","), func(option string) bool {
				return !slices.Contains([]string{"ro", "rw", "noexec", "allow_other"}, option)
			}), ",")
		}
	}
	if got != want {
		t.Errorf("%s has the options %q, want %q", point, got, want)
	}
}

// TestEachMountHasItsOptions mounts a local volume beside a first mount with other options, before
// and after a takeover.
func TestEachMountHasItsOptions(t *testing.T) {
	h := newHome(t)
	first := h.mount(t, "first")
	private := h.mount(t, "private", "--allow-other=false")
	wantKernelOptions(t, private, "rw")
	h.run(t, "umount", private)
	h.run(t, "umount", first)

	h.mount(t, "first", "--read-only", "--allow-other=false", "-o", "noexec")
	plain := h.mount(t, "plain")
	h.run(t, "mount", "--replace", first)
	later := h.mount(t, "later")
	wantKernelOptions(t, first, "ro,noexec")
	for _, point := range []string{plain, later} {
		wantKernelOptions(t, point, "rw,allow_other")
		if err := os.WriteFile(point+"/file", nil, 0o644); err != nil {
			t.Error(err)
		}
		h.run(t, "umount", point)
	}
	h.run(t, "umount", first)
}

// TestSecondMountSharesProcess asks for options that only a new process could have.
func TestSecondMountSharesProcess(t *testing.T) {
	h := newHome(t)
	first, second := h.mount(t, "first", "--zone=a"), h.path("@/second")
	check := func() {
		t.Helper()
		h.run(t, "umount", h.mount(t, "second", "--zone=a"))
		h.run(t, "umount", h.mount(t, "second"))
		for _, option := range []string{"--verbose", "--zone=b", "--metrics=127.0.0.1:0", "--state-dir=" + h.path("@/other")} {
			name, _, _ := strings.Cut(option, "=")
			h.says(t, h.command("mount", option, second), 0, "only the first mount's "+name)
			h.run(t, "umount", second)
		}
	}
	check()
	h.run(t, "mount", "--replace", first)
	check()
	h.run(t, "umount", first)
}

// bareMountRelease is the commit of 0.6, whose commands send no options for most second mounts.
const bareMountRelease = "e5ebca6f"

// TestSecondMountBesideRelease06 mixes the commands and the processes of 0.6 and of this version.
func TestSecondMountBesideRelease06(t *testing.T) {
	if testing.Short() {
		t.Skip("building an earlier release is slow")
	}
	h := newHome(t)
	old := h.mountRelease(t, "old", bareMountRelease)
	private := h.mount(t, "private", "--allow-other=false")
	wantKernelOptions(t, private, "rw")
	h.run(t, "umount", private)
	h.says(t, h.command("mount", "--zone=a", private), 0, "only the first mount's --zone")
	h.run(t, "umount", private)
	h.run(t, "umount", old)

	first := h.mount(t, "first", "--read-only", "--allow-other=false", "-o", "noexec")
	cmd := h.command("mount", "--allow-other=false", private)
	cmd.Path = cluster.Release(t, bareMountRelease)
	harness.Output(t, cmd)
	wantKernelOptions(t, private, "rw")
	h.run(t, "umount", private)
	h.run(t, "umount", first)
}
