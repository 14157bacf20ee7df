package cli

import (
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"lcfs/fs"
	"lcfs/internal/status"
	"lcfs/test/harness"
)

// invite runs 'key invite' with some arguments, and accepts the invitation with a command of the
// guest, in which "-" stands for the invitation. It returns what the inviter says.
func (h *home) invite(t *testing.T, owner, args string, guest *home, command ...string) string {
	t.Helper()
	invitation, wait := harness.StartInviter(t, h.command(strings.Fields("key invite --mount "+owner+" "+args)...))
	command[slices.Index(command, "-")] = invitation
	guest.run(t, command...)
	said, err := wait()
	if err != nil {
		t.Fatalf("lcfs key invite %s: %v\n%s", args, err, said)
	}
	return said
}

// wantStored compares the owner, the group and the mode of files in root's mount.
func wantStored(t *testing.T, dir, names, want string) {
	t.Helper()
	wantPrinted(t, 0, 0, dir, "stat -c %u:%g:%a "+names, want)
}

// TestPerson has a person work on the files of others, with a mount and without.
func TestPerson(t *testing.T) {
	h, bob := newHome(t), newUser(t)
	owner, team := h.mount(t, "owner"), bob.path("@/team")
	h.shellIn(t, owner, `mkdir -m 700 ann; echo good | tee ann/diary ann/gone ann/closed ann/tool ann/plan
		chmod 600 ann/diary; chown -R 1000:100 ann; chmod 4755 ann/tool`)
	h.run(t, "snapshot", "create", "before")
	h.shellIn(t, owner, "chmod 600 ann/closed")
	wantText(t, h.invite(t, owner, "bob --projects", bob, "mount", "--join", "-", team), "bob can read and change all")

	bob.shellIn(t, team, `umask 022; cd ann; echo more >>diary; echo new >file; mkdir dir; ln -s file link; mkfifo pipe
		chmod 6755 file; chmod 2755 dir; chgrp $(id -g) diary; chown $(id -u) diary; grep good .snapshots/before/closed
		perl -e 'use Fcntl; sysopen(F, "made", O_CREAT | O_WRONLY, 06755) or die'; echo copy >../../copy`)
	bob.run(t, "project", "create", team+"/ann/project")
	bob.run(t, "put", "@/copy", "ann/")
	wantStored(t, owner+"/ann", "diary file made dir link pipe copy", "1000:100:600 1000:100:755 1000:100:755 "+
		"1000:100:2755 1000:100:777 1000:100:644 1000:100:644")
	wantPrinted(t, 0, 0, owner, "stat -c %u:%g ann/project", "1000:100")
	wantText(t, bob.run(t, "ls", "-l", "ann/diary"), "65534 65534")
	wantText(t, bob.refused(t, 1, "project", "create", "--yes", team+"/ann/dir"), "cannot keep the owners")

	const seesOwnFiles = `test -z "$(find . .snapshots/before/ ! -user $(id -u) -o ! -group $(id -g))"`
	_, worker := held{home: bob}.pair(t)
	must(t, syscall.Kill(worker, syscall.SIGKILL))
	bob.shellIn(t, team, seesOwnFiles)
	bob.run(t, "mount", "--replace", team)
	bob.shellIn(t, team, seesOwnFiles+"; rm ann/gone")
	if got := memoryLayouts(t, held{home: bob}); !slices.Equal(got, []uint64{6}) {
		t.Errorf("the mount has the layouts %v; a release that knows no persons takes over up to 5", got)
	}
	bob.run(t, "restore-files", team+"/ann/gone", "--from", "before", "--yes")
	h.shellIn(t, owner, "echo bad >ann/plan; chown 7 ann/closed; chmod 700 ann/tool")
	h.run(t, "sync", owner)
	undo := func(name string) []string {
		return []string{"undo", "--by", "creator", "--since", "before", "--yes", team + "/ann/" + name}
	}
	bob.run(t, undo("plan")...)
	wantContent(t, owner+"/ann/plan", "good\n")
	wantContent(t, owner+"/ann/gone", "good\n")
	for _, name := range []string{"closed", "tool"} {
		said, err := bob.command(undo(name)...).Output()
		if err == nil || !strings.Contains(string(said), "in a mount of root") {
			t.Errorf("the undo of %s gives %v: %s", name, err, said)
		}
	}
	wantStored(t, owner, "ann/tool", "1000:100:700") // a change of Bob would be in the way of root's undo

	bob.run(t, "umount", team)
	const takesNoFile = "mkdir -p in; touch in/file; ! touch team/file && ! cp -a in/. team && ! cd team"
	bob.shellIn(t, bob.dir, takesNoFile)
	bob.shellIn(t, bob.dir, "chmod 700 team; echo only copy >team/stray")
	wantText(t, bob.refused(t, 1, "mount", "--map-user", "7:8", team), "leave out --map-user")
	bob.env = append(bob.env, "LCFS_MAP_USER=7:8")
	bob.run(t, "mount", team)
	bob.shellIn(t, team, seesOwnFiles)
	bob.run(t, "umount", team)
	bob.shellIn(t, bob.dir, "grep only team-not-in-volume-*/stray; "+takesNoFile)
}

// TestInvitationOfPerson refuses wrong guests, and lets a laptop with a key become a person's.
func TestInvitationOfPerson(t *testing.T) {
	h, laptop := newHome(t), newUser(t)
	owner, team := h.mount(t, "owner"), laptop.point(t, "team")
	for _, name := range []string{" ", "bob@home", "bob\x1b", strings.Repeat("b", 65)} {
		wantText(t, h.refused(t, 2, "key", "invite", name), "name")
	}
	h.invite(t, owner, "--label old", laptop, "mount", "--join", "-", team)
	laptop.run(t, "umount", team)

	withdrawn := h.command("key", "invite", "bob", "--mount", owner)
	invitation, wait := harness.StartInviter(t, withdrawn)
	wantText(t, h.refused(t, 1, "mount", "--join", invitation, "--state-dir", "@/k", h.point(t, "m")), "without sudo")
	wantText(t, h.refused(t, 1, "join", invitation, "--state-dir", "@/k"), "without sudo")
	wantText(t, laptop.refused(t, 1, "mount", "--join", invitation, "--map-group", "7:8", team), "leave out")
	laptop.shellIn(t, team, "touch stray")
	wantText(t, laptop.refused(t, 1, "mount", "--join", invitation, team), "would hide the files")
	laptop.shellIn(t, team, "rm stray")
	must(t, withdrawn.Process.Signal(os.Interrupt))
	_, _ = wait()
	// With the view but without the label, 'key remove bob' would miss this key.
	wantText(t, laptop.refused(t, 1, "mount", "--join", invitation, team), "the inviter does not answer")
	if owners, err := fs.ReadOwners(onlyMatch(t, laptop.path("@/.config/lcfs/keys/*"))); err != nil || owners.IsPerson {
		t.Errorf("after a withdrawn invitation, the laptop has %+v, %v", owners, err)
	}

	label := "bob@" + status.ThisHost()
	invitation, wait = harness.StartInviter(t, h.command("key", "invite", "bob", "--read-only", "--mount", owner))
	laptop.run(t, "join", invitation)
	if said, err := wait(); err == nil || keySlots(t, h, owner)[label].Label == "" {
		t.Errorf("a key that writes must get the label, and fail a read-only invitation: %v, %s", err, said)
	}
	wantText(t, h.invite(t, owner, "bob", laptop, "join", "-"), label)
	h.invite(t, owner, "--until 30d", laptop, "mount", "--join", "-", team) // the key stays a person's
	laptop.shellIn(t, team, "touch file")
	laptop.run(t, "umount", team)

	h.run(t, "key", "remove", "bob", "--mount", owner)
	h.invite(t, owner, "", laptop, "mount", "--join", "-", team) // a new key is none
	laptop.shellIn(t, team, "test $(stat -c %u file) = 0")
	laptop.run(t, "umount", team)
}

// TestPersonLeaves removes all keys of a person, and learns of root's key on the same host.
func TestPersonLeaves(t *testing.T) {
	h, laptop := newHome(t), newUser(t)
	owner := h.mount(t, "owner")
	h.run(t, "snapshot", "create", "before")
	for i, args := range []string{"bob", "Bob", "bobby"} {
		keys := fmt.Sprint("--state-dir=", laptop.dir, "/keys-", i)
		h.invite(t, owner, args, laptop, "join", "-", keys)
		laptop.run(t, "mkdir", fmt.Sprint("dir-", i), keys)
	}
	said := h.run(t, "key", "remove", "BOB", "--mount", owner)
	if slots := keySlots(t, h, owner); len(slots) != 2 || strings.Contains(said, "is out") {
		t.Errorf("the keys are %v after: %s", slots, said)
	}
	wantText(t, said, "run 'lcfs key remove bobby@")
	if log := h.run(t, "log", "--by", "bob", owner); !strings.Contains(log, "dir-0") ||
		!strings.Contains(log, "dir-1") || strings.Contains(log, "dir-2") {
		t.Errorf("Bob's changes are:\n%s", log)
	}
	var report struct{ Removed, Remaining []fs.Slot }
	must(t, json.Unmarshal([]byte(h.run(t, "key", "remove", "bobby", "--json", "--mount", owner)), &report))
	if len(report.Removed) != 1 || len(report.Remaining) != 1 || !report.Remaining[0].Owner {
		t.Errorf("the report is %+v", report)
	}
}

// TestStoredPairs joins with --map-user, and gives that option to no later command.
func TestStoredPairs(t *testing.T) {
	h, laptop := newHome(t), newUser(t)
	owner, team := h.mount(t, "owner"), laptop.path("@/team")
	h.shellIn(t, owner, "chmod 1777 .")
	h.invite(t, owner, "", laptop, "mount", "--join", "-", team, "--map-user=1007:65534", "--map-group=107:65534")
	laptop.run(t, "umount", team)
	laptop.run(t, "mount", team)
	laptop.shellIn(t, team, "umask 077; mkdir by-mount; echo x >../by-put")
	laptop.run(t, "umount", team)
	laptop.run(t, "put", "@/by-put", "/")
	laptop.run(t, "mkdir", "-m", "700", "by-mkdir")
	wantText(t, laptop.run(t, "ls", "-l", "by-put"), "65534 65534")
	wantStored(t, owner, "by-mount by-put by-mkdir", "1007:107:700 1007:107:600 1007:107:700")

	keys := onlyMatch(t, laptop.path("@/.config/lcfs/keys/*"))
	laptop.run(t, "mount", "--keys-from", keys, "--state-dir", "@/other", team)
	laptop.shellIn(t, team, "ls by-mount")
	laptop.run(t, "umount", team)

	laptop.shellIn(t, laptop.dir, `echo 'map-user = "1008:65534"' >.config/lcfs/lcfs.toml`)
	laptop.run(t, "mkdir", "-m", "700", "by-setting")
	wantStored(t, owner, "by-setting", "1008:107:700")

	for _, damaged := range []string{"", "{", `{"map_users":[{"stored":0,"local":1}]}`, `{"later":true}`} {
		must(t, os.WriteFile(keys+"/owners", []byte(damaged), 0o600))
		wantText(t, laptop.refused(t, 1, "mkdir", "never"), "how to treat owners")
		wantText(t, laptop.refused(t, 1, "mount", team), "how to treat owners")
	}
}
