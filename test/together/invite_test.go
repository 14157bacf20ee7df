package together

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"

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

// invitePerson has a person work in another user's private directory, before and after a
// disturbance. The model never learns of that directory.
func (r *rig) invitePerson() {
	const stranger = 4243
	inviter, name := r.anyMount(), fmt.Sprint("person-", r.taken)
	private := filepath.Join(inviter, name)
	r.Must(errors.Join(os.Mkdir(private, 0o700), os.Chown(private, stranger, stranger)))
	home := r.joinAsPerson(inviter, name)

	// Only root can use /dev/fuse on every machine, so root takes the key over.
	point := filepath.Join(home, "mnt")
	r.Must(errors.Join(exec.Command("chown", "-R", "0:0", home).Run(), os.Mkdir(point, 0o755)))
	r.lcfs(r.withVolume("mount", "--state-dir", filepath.Join(home, "keys"), point)...)
	r.Must(writeSynced(filepath.Join(point, name, "before"), []byte(name)))
	r.lcfs("mount", "--replace", point)
	r.disturb()
	r.Must(writeSynced(filepath.Join(point, name, "after"), []byte(name)))
	if err := os.Chown(filepath.Join(point, name, "after"), stranger, -1); !errors.Is(err, syscall.EPERM) {
		r.Errorf("a person's chown gives %v", err)
	}
	for _, file := range []string{"before", "after"} {
		for mount, want := range map[string]uint32{point: 0, inviter: stranger} {
			var st syscall.Stat_t
			if err := syscall.Stat(filepath.Join(mount, name, file), &st); err != nil || st.Uid != want {
				r.Errorf("%s shows %s with the owner %d, %v; want %d", mount, file, st.Uid, err, want)
			}
		}
	}
	r.lcfs("umount", point)
	r.lcfs("key", "remove", "--mount", inviter, name)
	r.Must(os.RemoveAll(private))
}

// joinAsPerson has an ordinary user accept an invitation, and returns the directory with the keys.
func (r *rig) joinAsPerson(inviter, name string) (home string) {
	const user = 4242
	home, err := os.MkdirTemp("", "lcfs-together-person-")
	r.Must(err)
	r.Cleanup(func() { os.RemoveAll(home) })
	invitation, wait := harness.StartInviter(r, r.Command("key", "invite", name, "--mount", inviter))
	join := r.Command(r.withVolume("join", invitation, "--state-dir", filepath.Join(home, "keys"))...)
	r.Must(errors.Join(exec.Command("cp", join.Path, home).Run(), os.Chown(home, user, user)))
	join.Path, join.Dir, join.Env = filepath.Join(home, "lcfs"), home, []string{"HOME=" + home, "TMPDIR=" + home}
	join.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: user, Gid: user}}
	harness.Text(r, join)
	if said, err := wait(); err != nil {
		r.Fatalf("lcfs key invite: %v\n%s", err, said)
	}
	return home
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
