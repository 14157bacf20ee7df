package cli

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"lcfs/fs"
	"lcfs/pkg/keys"
	"lcfs/test/harness"
)

const passphrase = "five words that nobody guesses"

// TestProtect gives a key a passphrase while its mount runs, and later forgets the passphrase.
func TestProtect(t *testing.T) {
	h := held{home: newHome(t)}
	point := h.mount(t, "mnt")
	h.log = "/var/log/lcfs/mount" + strings.ReplaceAll(point, "/", "-") + ".log"
	h.write(t, "mnt/file", "content")
	h.write(t, "words", passphrase+"\r\n")
	h.write(t, "other", "the words of the copy")
	withCopyWords := func(args ...string) string {
		cmd := h.command(args...)
		cmd.Stdin = strings.NewReader("the words of the copy\n")
		return harness.Text(t, cmd)
	}
	h.write(t, "copy", withCopyWords("key", "recovery"))
	h.says(t, h.command("key", "protect"), 1, "no terminal", "--new-passphrase-file")
	h.says(t, h.command("key", "protect", "--new-passphrase-file", "/dev/null"), 1, "is empty")
	h.says(t, h.command("key", "protect", "--new-passphrase-file", "/dev/zero"), 1, "more than 4096")
	h.run(t, "key", "protect", "--new-passphrase-file", "@/words")
	wantText(t, h.run(t, "key", "show"), "with a passphrase")

	holderDies(t, h, point)
	h.run(t, "mount", "--replace", point)
	invitation, wait := harness.StartInviter(t, h.command("key", "invite", "--mount", point))
	h.run(t, "umount", h.mountGuest(t, "guest", "--state-dir", "@/guest-keys", "--join", invitation))
	_, err := wait()
	must(t, err)
	dir := filepath.Dir(onlyMatch(t, h.path("@/keys/*/volume.key")))
	openProtectedInGo(t, dir)
	h.run(t, "umount", point)

	h.says(t, h.command("mount", point), 1, "no terminal", "--passphrase-file")
	h.says(t, h.command("mount", "-f", "-o", "passphrase-file="+h.path("@/other"), point), 1, "passphrase is wrong")
	person, terminal := openTerminal(t)
	typed := h.command("mount", point)
	typed.Stderr, typed.SysProcAttr = terminal, &syscall.SysProcAttr{Setsid: true, Setctty: true, Ctty: 2}
	_, err = person.WriteString(passphrase + "\n")
	must(t, errors.Join(err, typed.Run()))
	wantContent(t, point+"/file", "content")

	must(t, os.Link(dir+"/volume.key", dir+"/volume.key.1"))
	withCopyWords("key", "restore", "@/copy")
	if found, _ := exec.Command("grep", "-rlE", "AGE-SECRET|"+passphrase, dir, h.path("@/data"),
		h.log).Output(); len(found) > 0 {
		t.Errorf("a secret is in %s", found)
	}
	h.says(t, h.command("key", "protect", "--remove", "--passphrase-file", "@/other"), 0, "key.1 was not opened")
	_, err = keys.LoadIdentity(dir + "/volume.key")
	must(t, err)
}

// TestProtectedKeyOpensCopies mounts and restores an offsite copy with keys that have passphrases.
func TestProtectedKeyOpensCopies(t *testing.T) {
	newUser(t).typeWithCopies(t, `
echo 'the words of the operator' >words; echo 'the words of the owner' >other
lcfs volume create hr | lcfs mount --volume hr --join - new; lcfs umount new; lcfs umount real
lcfs key protect --new-passphrase-file words; lcfs key protect --volume hr --new-passphrase-file other

fails 'give --passphrase-file' lcfs mount --offsite ./usb old
fails 'passphrases differ' lcfs mount --offsite ./usb --volume hr --passphrase-file other old
lcfs mount --offsite ./usb --passphrase-file words old; whole old
none grep -rls "$(grep ^root key)" tmp "$LCFS_STATE_DIR"
lcfs umount old

restore() { lcfs restore ./usb --key "$LCFS_STATE_DIR"/*/volume.key --data-dir trial --state-dir laptop "$@"; }
fails 'give --key with the recovery copy' restore --passphrase-file other
restore --passphrase-file words
grep ENCRYPTED laptop/*/volume.key`)
}

func openProtectedInGo(t *testing.T, dir string) {
	if _, err := fs.OpenKeyDir(t.Context(), dir, fs.Config{}); !errors.Is(err, keys.ErrProtected) {
		t.Errorf("without the passphrase, a Go program gets %v", err)
	}
	file, err := keys.ReadFile(dir + "/volume.key")
	must(t, err)
	key, err := file.Open(passphrase)
	must(t, err)
	volume, err := fs.OpenKeyDir(t.Context(), dir, fs.Config{Keys: key})
	must(t, err)
	must(t, volume.Close(t.Context()))
}
