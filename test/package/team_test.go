package installed

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"lcfs/test/harness/machine"
)

// typist types the commands of a page. The laptop's commands without sudo run as a person.
type typist struct {
	t        *testing.T
	machines map[string]*machine.Machine // by the name in a prompt
	secret   string                      // the token or the invitation that was printed last
}

var commentedCommand = regexp.MustCompile(`(?m)^(\w+)[$#] (.*?)( +#.*)?$`)

// readCommands returns the prompts and the commands below a heading.
func readCommands(t *testing.T, page, heading string) [][]string {
	t.Helper()
	text, err := os.ReadFile("../../" + page)
	_, section, _ := strings.Cut(string(text), "# "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n#")
	commands := commentedCommand.FindAllStringSubmatch(section, -1)
	if len(commands) == 0 {
		t.Fatalf("%s has no commands below %q: %v", page, heading, err)
	}
	return commands
}

// typeCommand returns what a command says.
func (p *typist) typeCommand(prompt, person, command string) string {
	p.t.Helper()
	m := p.machines[prompt]
	command, hasSudo := strings.CutPrefix(strings.ReplaceAll(command, "$USER", person), "sudo ")
	switch {
	case strings.HasPrefix(command, "apt install"): // see lendPrograms
	case command == "lcfs cluster create":
		p.secret = m.Run(p.t, command)
	case strings.HasPrefix(command, "lcfs key invite"):
		p.secret = m.Run(p.t, `rm -f invitation; setsid `+command+` >invitation 2>/dev/null </dev/null &
until grep lcfsinvite invitation 2>/dev/null; do kill -0 $!; sleep 0.1; done`)
	case hasSudo || prompt != "laptop":
		return succeedsWith(p.t, m, "echo "+p.secret+" | "+command)
	default:
		return succeedsWith(p.t, m, fmt.Sprintf("echo %s | su - %s -c '%s'", p.secret, person, command))
	}
	return ""
}

// lendPrograms gives a machine this machine's programs of the packages fuse3 and acl, which saves
// an image of its own.
func lendPrograms(t *testing.T, m *machine.Machine) {
	for _, name := range []string{"fusermount3", "setfacl"} {
		path, err := exec.LookPath(name)
		if err != nil {
			t.Fatal(err)
		}
		program, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		m.WriteFile(t, "/usr/bin/"+name, program)
	}
	m.Run(t, "chmod 4755 /usr/bin/fusermount3; chmod 755 /usr/bin/setfacl")
}

// TestTeam types the README's steps for three machines, and then the recipe for a shared directory.
// One machine without users' services stands for the laptops of Bob and of five other users.
func TestTeam(t *testing.T) {
	all := freshMachines(t, "a", "b", "c", "laptop")
	a, laptop := all[0], all[3]
	p := &typist{t: t, machines: map[string]*machine.Machine{"a": a, "b": all[1], "c": all[2], "laptop": laptop}}
	people := []string{"ann", "ben", "cem", "dora", "eve"}
	lendPrograms(t, a)
	lendPrograms(t, laptop)
	laptop.Run(t, "for name in "+strings.Join(people, " ")+" bob newcomer; do useradd -m $name; done")
	for _, c := range readCommands(t, "README.md", "Three machines") {
		if said := p.typeCommand(c[1], "bob", c[2]); strings.Contains(said, "nowhere") {
			t.Errorf("%s says %s", c[2], said)
		}
	}
	a.Run(t, "grep hello /mnt/team/hello.txt; rm /mnt/team/hello.txt")
	p.typeCommand("a", "", "lcfs key invite")
	p.typeCommand("laptop", "newcomer", "lcfs mount --join - ~/team")
	checkUnwritableMount(t, p)

	for i, person := range people {
		for _, c := range readCommands(t, "docs/04-mounts.md", "Sharing a directory") {
			isForAll := c[1] == "a" && !strings.Contains(c[2], "invite") || strings.Contains(c[2], "groupadd")
			if (i == 0 || !isForAll) && !strings.Contains(c[2], "--map-user") {
				p.typeCommand(c[1], person, c[2])
			}
		}
		p.typeCommand("laptop", person, "mkdir -p ~/team/plans/below/$USER && rmdir ~/team/plans/below/*")
	}
	if got := a.Run(t, "cut -d' ' -f1 /mnt/team/plans/visits.txt | xargs"); got != strings.Join(people, " ") {
		t.Errorf("the shared file has the lines of %q", got)
	}
	p.typeCommand("laptop", "newcomer", "! ls ~/team/plans")
	for _, person := range append(people, "bob", "newcomer") {
		p.typeCommand("laptop", person, "lcfs umount ~/team")
	}
	a.Run(t, "useradd -m admin; SUDO_USER=admin lcfs mount /home/admin/team; lcfs umount /home/admin/team")
	succeedsWith(t, a, "lcfs info /mnt/team/plans", "has 1 file with 66 B. It is safe", "any 2 chunkservers")
	all[2].Run(t, "systemctl stop lcfs-chunkserver")
	succeedsWith(t, a, "until lcfs info /mnt/team/plans/visits.txt | grep fewer; do sleep 0.2; done; "+
		"lcfs info /mnt/team/plans/visits.txt", "any one chunkserver", "does not answer")
	all[2].Run(t, "systemctl start lcfs-chunkserver")
	succeedsWith(t, a, "until lcfs status; do sleep 0.2; done", "HEALTHY", "no backup outside the cluster", "volume: 66 B in 4 files and directories")
}

// checkUnwritableMount follows the advice of a mount whose user can write nowhere.
func checkUnwritableMount(t *testing.T, p *typist) {
	const mountAgain = "lcfs umount ~/team && lcfs mount ~/team"
	said := p.typeCommand("laptop", "newcomer", mountAgain)
	advice := regexp.MustCompile(`write nowhere.*'(sudo install [^']+)'`).FindStringSubmatch(said)
	if advice == nil {
		t.Fatalf("the mount says %s", said)
	}
	p.typeCommand("a", "", strings.Replace(advice[1], "MOUNTPOINT", "/mnt/team", 1))
	if said = p.typeCommand("laptop", "newcomer", mountAgain); strings.Contains(said, "warning") {
		t.Errorf("with a directory for its user, the mount says %s", said)
	}
	p.typeCommand("laptop", "newcomer", "touch ~/team/newcomer/file && rm ~/team/newcomer/file")
}
