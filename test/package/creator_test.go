package installed

import (
	"strings"
	"testing"
)

const (
	words = "five words that nobody guesses"
	ctrlC = `\003`
)

// atTerminal returns a script that runs a command at a terminal. It types each answer when the
// command has asked for it.
func atTerminal(command string, answers ...string) string {
	typing := ""
	for _, answer := range answers {
		if answer != ctrlC {
			answer += `\n`
		}
		typing += `n=$((n + 1)); until [ $(grep -cE '^(New passphrase|The same again|Passphrase (for|of)|That was)' screen) -ge $n ]
do [ ! -e ended ] || exit 0; sleep 0.05; done; printf '` + answer + `'; `
	}
	return `{ : >screen; rm -f ended; (n=0; ` + typing + `until [ -e ended ]; do sleep 0.05; done) |
{ status=0; script -qec '` + command + `' /dev/null >screen || status=$?; : >ended; cat screen; exit $status; }; }`
}

// keepEachKey links each file that appears among the keys to another directory, and so keeps the
// versions that the command replaces.
const keepEachKey = `mkdir /etc/versions
(until [ -e enough ]; do for f in /etc/lcfs/keys/*/volume.key*; do
  ln $f /etc/versions/$(stat -c %i $f) || true; done; sleep 0.02; done) >/dev/null 2>&1 &
`

// noOpenKey fails if a file of the machine has the secrets of a key, or the passphrase.
const noOpenKey = `if grep -rlaE -D skip '^slot AGE-SECRET-KEY-1|` + words + `' /etc /var/lib/lcfs /var/log /var/tmp /tmp /run/lcfs* \
  /root --exclude=screen; then exit 1; fi`

// killAtKey runs 'cluster create', and kills it as soon as the key's file has a line.
func killAtKey(line string) string {
	return `cat >killer <<'END'
(until grep -qs "` + line + `" /etc/lcfs/keys/*/volume.key; do sleep 0.02; done; kill -KILL $$) &
exec lcfs cluster create
END
`
}

// TestCreateAtTerminal interrupts 'cluster create' at each version of the key, and uses the key
// and its copy. The second machine gives an empty answer.
func TestCreateAtTerminal(t *testing.T) {
	all := freshMachines(t, "a", "b")
	a, b := all[0], all[1]
	const create, untouched = "lcfs cluster create", "test ! -e /etc/lcfs/keys; test ! -e /var/lib/lcfs/master"
	failsWith(t, a, atTerminal(create, words, ""), "must then leave this machine", "at boot", "the two differ")
	failsWith(t, a, atTerminal(create, ctrlC), "run the command again")
	a.Run(t, untouched)

	a.Run(t, keepEachKey+killAtKey("has-root false"))
	failsWith(t, a, atTerminal("exec sh killer", words, words))
	failsWith(t, a, create, "run this again at a terminal")
	a.Run(t, killAtKey("has-root true"))
	failsWith(t, a, atTerminal("exec sh killer", "wrong", words), "An earlier run", "That was wrong")
	failsWith(t, a, atTerminal("lcfs mount /mnt/team", words), "run 'lcfs cluster create' again")
	said := succeedsWith(t, a, atTerminal(create, words), "Move its recovery copy off this machine")
	recovery := a.Run(t, "ls /etc/lcfs/keys/*/lcfs-recovery.txt")
	if !strings.Contains(said, recovery) {
		t.Errorf("the command does not name %s", recovery)
	}
	a.Run(t, ": >enough; [ $(ls /etc/versions | wc -l) -ge 3 ]; mv "+recovery+" copy.txt")
	if said := succeedsWith(t, a, atTerminal(create)); strings.Contains(said, "passphrase") {
		t.Errorf("a complete cluster asks: %s", said)
	}
	a.Run(t, "lcfs set replicas=1")
	a.Run(t, atTerminal("lcfs mount /mnt/team", words))
	a.Run(t, "echo hello >/mnt/team/hello; lcfs umount /mnt/team; "+noOpenKey)
	a.Run(t, "grep 'lets other machines in' copy.txt; rm /etc/lcfs/keys/*/volume.key")
	a.Run(t, atTerminal("lcfs key restore copy.txt", words))
	a.Run(t, "lcfs mount /mnt/team; grep hello /mnt/team/hello; lcfs umount /mnt/team")

	// The first run makes only the servers, so the second one has to ask.
	b.Run(t, atTerminal(create+" --roles master,chunkserver"))
	succeedsWith(t, b, atTerminal(create+" --roles master,client", ""), "gets no passphrase", "sudo lcfs key recovery")
	b.Run(t, "lcfs mount /mnt/team; lcfs umount /mnt/team; test ! -e /etc/lcfs/keys/*/lcfs-recovery.txt")
	failsWith(t, b, "("+noOpenKey+")", "volume.key")
}
