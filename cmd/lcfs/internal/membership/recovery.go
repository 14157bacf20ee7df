package membership

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/internal/status"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// RecoveryNote explains a recovery copy to a person who finds it years later. The note must not
// quote the first or last line of the armor in full: earlier releases search for those lines.
func (m *Membership) RecoveryNote(now time.Time) string {
	data := "on the cluster with the masters " + cli.Escape(strings.Join(m.Masters, ", "))
	first, then := "--join -", "--master HOST"
	if dir, err := os.ReadFile(filepath.Join(m.Dir, settings.DataFile)); err == nil && !joinedWithToken(m.Dir) {
		data = "in " + cli.Escape(string(dir)) + " on that machine"
		first, then = "--data-dir DIR", "--data-dir DIR"
	}
	rights := "opens the volume, but lets no other machine in"
	afterFire := ""
	if m.Keys.HasRoot() && m.IsFurther() {
		afterFire = "If the operator has restored the cluster, also run:\n\n  lcfs key publish\n\n"
		rights = "opens the volume, and lets other machines in"
	} else if m.Keys.HasRoot() {
		afterFire = "If only the offsite copies in the bucket or directory DEST are left:\n\n" +
			"  lcfs restore DEST --key copy.txt\n\n"
		rights = "opens the volume and its backups, and lets other machines in"
	}
	note := fmt.Sprintf(`This is a recovery copy of a key of lcfs, an encrypted filesystem.
Without a key, nobody can read the files of the volume. Keep this text.
The key is locked with the passphrase that was chosen for this copy.

  volume   %s
  cluster  %s
  made     %s, on the machine %s, by lcfs %s
  files    %s
  the key  %s

To use the key on a new machine, save this text as copy.txt, and run:

  lcfs mount %s MOUNTPOINT     (says that there is no key)
  lcfs key restore copy.txt
  lcfs mount %s MOUNTPOINT

%sWithout lcfs, the program age prints the key. It is the file volume.key:

  sed -n '/^-----BEGIN/,/^-----END/p' copy.txt | age -d

`, m.Keys.Volume, m.Identity.CID, now.Format(time.DateOnly), cmp.Or(status.ThisHost(), "without a name"),
		cli.Version(), data, rights, first, then, afterFire)
	return cli.NameVolume(note, m.VolumeName())
}

// DescribeStorage tells a person where the volume's data is.
func (m *Membership) DescribeStorage() string {
	if dir, err := os.ReadFile(filepath.Join(m.Dir, settings.DataFile)); err == nil && !joinedWithToken(m.Dir) {
		return "locally, in " + cli.Escape(string(dir))
	}
	return "on the servers at " + cli.Escape(strings.Join(m.Masters, ", "))
}

func joinedWithToken(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, JoinedFile))
	return err == nil
}

// IsRecoveryCopy reports whether a text looks like a recovery copy, or like a protected key.
func IsRecoveryCopy(text []byte) bool {
	return bytes.Contains(bytes.ReplaceAll(text, []byte{0}, nil), []byte("ENCRYPTED")) // UTF-16 has zeros
}

// OpenRecovery returns the key of a recovery copy. Without a terminal and without p.File, it reads
// the passphrase from stdin.
func (p *Passphrase) OpenRecovery(ctx context.Context, text []byte) (id *keys.Identity, err error) {
	if p.File == "" {
		p.last, err = cli.AskOldPassphrase(ctx, "Passphrase of the copy: ")
	} else if p.last == "" {
		p.last, err = cli.ReadPassphraseFile(ctx, p.File)
	}
	if err != nil {
		return nil, err
	}
	for _, reading := range cli.ListOldReadings(p.last) {
		if id, err = keys.Restore(string(text), reading); lcfs.KindOf(err) != lcfs.Unauthenticated {
			break
		}
		debug.FreeOSMemory() // scrypt has taken 256 MiB
	}
	if lcfs.KindOf(err) == lcfs.Unauthenticated {
		err = errWrongPassphrase
	}
	return id, cli.Fail("open the recovery copy", err, "check the passphrase and that the copy is whole")
}

// MakeKeyFile returns the file for a key from OpenRecovery. If stateDir has a protected key of
// the volume, the file gets the passphrase of the copy: that of the old key may be forgotten.
func (p *Passphrase) MakeKeyFile(stateDir string, id *keys.Identity) (*keys.File, error) {
	for _, old := range ListKeyFiles(stateDir) {
		if old.IsProtected() && old.Volume == id.Volume {
			return keys.NewFile(id, p.last)
		}
	}
	return keys.NewFile(id, "")
}
