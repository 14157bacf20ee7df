package together

import (
	"os"
	"path/filepath"

	"lcfs/test/harness"
)

// inviteMachine lets a new machine in, which reads everything. The inviter has to outlast a
// takeover, a new key or a new leader.
func (r *rig) inviteMachine() {
	inviter := r.anyMount()
	point := r.mountGuest(inviter, "invited", func() {
		r.lcfs("mount", "--replace", inviter)
		if isSoak() {
			chooseOne(r, r.restartLeader, r.rotateKey, r.killWorker)()
		}
	})
	r.settle(func() { r.checkVolume(point) })
	r.lcfs("umount", point)
	r.lcfs("key", "rename", "--mount", inviter, "invited", "gone")
	r.lcfs("key", "remove", "--mount", inviter, "gone")
	r.lcfs("token", "list")
}

// mountGuest invites a machine with its own key. It calls meanwhile before the machine joins.
func (r *rig) mountGuest(inviter, label string, meanwhile func()) (point string) {
	home, err := os.MkdirTemp(r.Dir, "guest-")
	r.Must(err)
	point = filepath.Join(home, "mnt")
	r.Must(os.Mkdir(point, 0o755))
	invitation, wait := harness.StartInviter(r, r.Command("key", "invite", "--mount", inviter, "--label", label))
	meanwhile()
	r.lcfs(r.withVolume("mount", "--join", invitation, "--state-dir", filepath.Join(home, "keys"), point)...)
	if said, err := wait(); err != nil {
		r.Fatalf("lcfs key invite: %v\n%s", err, said)
	}
	return point
}
