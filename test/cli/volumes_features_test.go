package cli

import (
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"

	"lcfs/fs"
	"lcfs/test/cluster"
	"lcfs/test/harness"
)

// TestFeaturesInFurtherVolume uses the features that depend on the volume's root.
func TestFeaturesInFurtherVolume(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	h.mount(t, "first")
	h.run(t, "snapshot", "create", "earlier")
	token := h.createVolume(t, "hr", "--quota", "8M")
	h.run(t, "snapshot", "create", "rootless")
	hr := h.mountGuest(t, "hr", "--volume", "hr", "--join", token)
	h.write(t, "hr/dir/file", "content")

	t.Run("projects", func(t *testing.T) {
		h.run(t, "project", "create", "@/hr/inner")
		if all := h.projects(t, hr); len(all) != 2 || all["@/hr"].Bytes.Limit != 8<<20 {
			t.Errorf("the projects are %+v", all)
		}
		for _, args := range [][]string{{"create", hr}, {"set", hr, "--quota", "1G"}, {"delete", hr}} {
			h.says(t, h.project(args...), 1, "'lcfs volume set'")
		}
		h.says(t, h.project("delete", "@/hr/dir"), 1, "is no project")
		h.says(t, h.project("create", "@/hr/lost+found"), 1, "rescue")
		h.shell(t, `test "$(df -m --output=size "$1" | tail -1)" -eq 8`, hr)
		if err := os.WriteFile(hr+"/large", make([]byte, 9<<20), 0o600); !errors.Is(err, syscall.EDQUOT) {
			t.Errorf("a file beyond the quota: %v", err)
		}
		must(t, os.Remove(hr+"/large"))
	})
	t.Run("snapshots", func(t *testing.T) {
		h.run(t, "snapshot", "create", "with")
		h.run(t, "volume", "set", "hr", "--snapshots", "off")
		h.run(t, "snapshot", "create", "without")
		wantContent(t, hr+"/.snapshots/with/dir/file", "content")
		h.shell(t, `cd "$1" && ls -l && ! ls | grep -E 'earlier|rootless|without' && ! ls without`, hr+"/.snapshots")
	})
	t.Run("key directory", func(t *testing.T) { useKeyDirOfVolume(t, h, hr) })
	t.Run("destroyed", func(t *testing.T) {
		h.expectsLoss = true
		h.run(t, "volume", "destroy", "hr", "--yes")
		cluster.Wait(t, "the mount to fail", func() error {
			if _, err := os.ReadDir(hr + "/dir"); err == nil {
				return errors.New("it still lists a directory")
			}
			return nil
		})
		if err := os.WriteFile(hr+"/new", nil, 0o600); err == nil {
			t.Error("the mount still creates files")
		}
		h.says(t, h.command("umount", hr), 0, "the volume is destroyed")
	})
}

// useKeyDirOfVolume reads the volume hr as a gateway with a disk cache, and as a Go program.
func useKeyDirOfVolume(t *testing.T, h *home, owner string) {
	create := h.command("key", "create", "@/secret")
	create.Stdin = strings.NewReader(h.run(t, "token", "create", "--volume", "hr", "--role", "client"))
	key, err := create.Output()
	must(t, err)
	h.run(t, append([]string{"key", "add", "--mount", owner}, strings.Fields(string(key))...)...)

	gateway := h.mountGuest(t, "gateway", "--keys-from", "@/secret", "--state-dir", "@/pod", "--snapshots=off",
		"--subdir", "dir", "--cache-size", "1G", "--cache-dir", "@/cache")
	for _, cached := range []bool{false, true} {
		if got := h.run(t, "warm", "--json", gateway+"/file"); strings.Contains(got, `"fetched": 0`) != cached {
			t.Errorf("the file is cached: %v, and warm prints %s", cached, got)
		}
	}
	h.run(t, "mount", "--replace", gateway)
	wantContent(t, gateway+"/file", "content")

	for subdir, file := range map[string]string{"": "dir/file", "dir": "file"} {
		v, err := fs.OpenKeyDir(t.Context(), h.path("@/secret"), fs.Config{Subdir: subdir})
		must(t, err)
		must(t, errors.Join(fstest.TestFS(v.Root(t.Context()).FS(), file), v.Close(t.Context())))
	}
}

// TestMoveToNewVolume loses the owner's key. A member copies and moves the files into a new volume,
// where they must outlive the old one.
func TestMoveToNewVolume(t *testing.T) {
	t.Parallel()
	h := newHome(t)
	h.mount(t, "first")
	owner := h.mountGuest(t, "owner", "--state-dir", "@/lost", "--volume", "old", "--join", h.createVolume(t, "old"))
	content := strings.Repeat("content", 100_000)
	h.write(t, "owner/copied", content)
	h.write(t, "owner/moved", content)
	invitation, wait := harness.StartInviter(t, h.command("key", "invite", "--mount", owner))
	old := h.mountGuest(t, "old", "--volume", "old", "--join", invitation)
	_, err := wait()
	must(t, err)
	h.run(t, "umount", owner)
	must(t, os.RemoveAll(h.path("@/lost")))

	next := h.mountNewVolume(t, "next")
	h.shell(t, `cp --reflink=auto "$1/copied" "$2" && mv "$1/moved" "$2"`, old, next)
	h.run(t, "umount", old)
	h.run(t, "umount", next)
	h.run(t, "volume", "destroy", "old", "--yes")
	h.run(t, "mount", "--volume", "next", next)
	wantContent(t, next+"/copied", content)
	wantContent(t, next+"/moved", content)
}
