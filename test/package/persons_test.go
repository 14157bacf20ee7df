package installed

import (
	"fmt"
	"strings"
	"testing"

	"lcfs/test/cluster"
	"lcfs/test/harness/machine"
)

// person is the user of a laptop.
type person struct {
	t      *testing.T
	name   string
	laptop *machine.Machine
}

// run runs a script in a login of its own, and looks for texts in what it says.
func (p person) run(script string, texts ...string) string {
	p.t.Helper()
	p.laptop.WriteFile(p.t, "/tmp/script", []byte(script))
	return succeedsWith(p.t, p.laptop, "chmod 644 /tmp/script; su - "+p.name+" -c 'bash -e /tmp/script'", texts...)
}

// logIn begins a session that lasts until logOut.
func (p person) logIn() {
	p.t.Helper()
	p.laptop.Run(p.t, fmt.Sprintf(`systemd-run --quiet --collect --unit=desktop -p PAMName=login -p User=%s sleep infinity
timeout 60 sh -c 'until systemctl -q is-active user@$(id -u %[1]s); do sleep 0.1; done'`, p.name))
}

// logOut returns when the user's manager has ended.
func (p person) logOut() {
	p.t.Helper()
	p.laptop.Run(p.t, fmt.Sprintf(`kill $(systemctl show -P MainPID desktop)
timeout 180 sh -c 'until systemctl is-active user@$(id -u %s) | grep -qx inactive; do sleep 0.2; done'`, p.name))
}

func (p person) awaitMount() {
	p.t.Helper()
	p.laptop.Run(p.t, "timeout 120 sh -c 'until grep -q /home/"+p.name+"/team /proc/mounts; do sleep 0.1; done'")
}

// awaitUnit waits until the person's unit has a property with a value.
func (p person) awaitUnit(property, value string) {
	p.t.Helper()
	cluster.Wait(p.t, property+" to be "+value, func() error {
		if got := p.run("systemctl --user show -P " + property + " lcfs@home-$USER-team"); !strings.Contains(got, value) {
			return fmt.Errorf("it is %s", got)
		}
		return nil
	})
}

// TestPersons has two persons with different user ids type the README's commands, and meet the
// second day: logouts, reboots, and each other's files.
func TestPersons(t *testing.T) {
	all := freshMachinesWith(t, machine.Config{Names: []string{"a", "b", "c", "thinkpad", "laptop"},
		Packages: []string{"acl", "dbus", "fuse3", "git", "libpam-systemd", "login", "rsync", "vim-tiny"}})
	a, ann, bob := all[0], person{t, "ann", all[3]}, person{t, "bob", all[4]}
	p := &typist{t: t, machines: map[string]*machine.Machine{"a": a, "b": all[1], "c": all[2]}}
	for i, who := range []person{ann, bob} {
		p.machines["laptop"] = who.laptop
		who.laptop.Run(t, fmt.Sprint("useradd -m -s /bin/bash -u ", 1000+i, " ", who.name))
		who.logIn()
		for _, c := range readCommands(t, "README.md", "Three machines") {
			if i > 0 && c[1] != "laptop" && !strings.Contains(c[2], "invite") {
				continue // the cluster is there
			}
			said := p.typeCommand(c[1], who.name, strings.ReplaceAll(c[2], "bob", who.name))
			if strings.Contains(said, "warning") || strings.Contains(c[2], "--join") && !strings.Contains(said, "Each login") {
				t.Errorf("%s says %s", c[2], said)
			}
		}
		who.run("git config --global user.name $USER; git config --global user.email $USER@example.org")
	}
	checkLogoutAndReboots(t, a, ann, bob)
	checkSharedWork(t, a, ann, bob)
	checkEndsOfLoginMount(t, a, ann, bob)
}

func checkLogoutAndReboots(t *testing.T, a *machine.Machine, ann, bob person) {
	ann.run("head -c 5M /dev/urandom | tee ~/team/logout >~/logout")
	ann.logOut()
	want := ann.laptop.Run(t, "! grep fuse.lcfs /proc/mounts; md5sum </home/ann/logout")
	succeedsWith(t, a, "md5sum </mnt/team/logout", want)
	ann.logIn()
	ann.awaitMount()
	ann.run("cp ~/logout ~/team/reboot; echo last >>~/team/reboot")
	ann.laptop.Reboot(t)
	a.Run(t, "tail -c 5 /mnt/team/reboot | grep last")
	ann.logIn()
	ann.awaitMount()

	bob.laptop.Reboot(t)
	reconnect := bob.laptop.CutNetwork(t)
	bob.logIn()
	bob.awaitUnit("Result", "exit-code")
	bob.run("mkdir docs; touch docs/stray; if touch team/stray || rsync -a docs/ team/; then exit 1; fi",
		"Permission denied")
	reconnect()
	bob.awaitMount()
	bob.run("cmp ~/team/logout <(head -c 5M ~/team/reboot)")

	// A mount by hand goes through the unit, so the logout ends it, too.
	bob.run("lcfs umount ~/team; lcfs mount ~/team; systemctl --user is-active lcfs@home-bob-team")
}

func checkSharedWork(t *testing.T, a *machine.Machine, ann, bob person) {
	for _, turn := range [][2]person{{ann, bob}, {bob, ann}} {
		first, second := turn[0], turn[1]
		first.run(`umask 077; mkdir -p in/tree team/$USER; echo one | tee in/tree/file team/$USER/{notes,budget}
rsync -a in/tree team/$USER; cd team/$USER; git init -q repo; cd repo; echo one >file; git add file; git commit -qm one`)
		a.Run(t, "lcfs snapshot create "+first.name)
		second.run(`mkdir -p new/tree; echo second >new/tree/file; cd team/` + first.name + `
rsync -a ~/new/tree .
vim.tiny -u NONE -es '+set nocompatible backupcopy=auto writebackup' '+normal otwo' +wq notes
(cd repo; echo two >>file; git commit -qam two; git gc -q; git fsck)
rm budget; lcfs restore-files budget --from ` + first.name + ` --yes`)
		first.run("cd team/$USER; grep second tree/file; grep two notes; grep one budget; git -C repo log --format=%an; "+
			"lcfs log notes", second.name+"\n"+first.name, second.name+"@"+second.laptop.Name)
	}
	if got := a.Run(t, "find /mnt/team -printf '%U:%G\\n' | sort -u"); got != "0:0" {
		t.Errorf("the volume has the owners %s", got)
	}
}

func checkEndsOfLoginMount(t *testing.T, a *machine.Machine, ann, bob person) {
	const isOff = "if systemctl --user is-enabled lcfs@home-$USER-team; then exit 1; fi"
	ann.run(`echo a long passphrase >words; lcfs key protect --new-passphrase-file words; ls team/ann; `+isOff, "by hand")
	ann.run(`lcfs key protect --remove --passphrase-file words; systemctl --user enable lcfs@home-ann-team
lcfs umount ~/team; lcfs cluster leave --yes; touch team/local; rm team/local; `+isOff, "no longer mounts")
	ann.run("if systemctl --user start lcfs@home-ann-team; then exit 1; fi; test ! -e .local/share/lcfs")
	ann.awaitUnit("SubState", "failed")

	bob.laptop.ExpectsLoss = true
	succeedsWith(t, a, "lcfs key remove bob", "bob@laptop is out")
	bob.logOut()
	bob.logIn()
	bob.awaitUnit("SubState", "failed")
	bob.awaitUnit("ExecMainStatus", "5")
}
