package cli

import (
	"os"
	"syscall"
	"testing"

	"lcfs/test/harness"
)

// TestInviteWithFullDisk: the invitation is still good once the guest has made room.
func TestInviteWithFullDisk(t *testing.T) {
	h := newHome(t)
	owner, point, small := h.mount(t, "owner"), h.path("@/guest"), h.path("@/small")
	must(t, os.Mkdir(point, 0o755))
	must(t, os.Mkdir(small, 0o755))
	must(t, syscall.Mount("tmpfs", small, "tmpfs", 0, "size=4k"))
	defer func() { must(t, syscall.Unmount(small, syscall.MNT_DETACH)) }()
	invitation, wait := harness.StartInviter(t, h.command("key", "invite", "--mount", owner))
	join := []string{"mount", "--join", invitation, "--state-dir", "@/small/keys", point}
	wantText(t, h.refused(t, 1, join...), "no space left")
	must(t, syscall.Mount("", small, "", syscall.MS_REMOUNT, "size=1m"))
	h.run(t, join...)
	h.run(t, "umount", point)
	_, err := wait()
	must(t, err)
}
