package main

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"lcfs/internal/status"
)

// recoveryNote explains a recovery copy to a person who finds it years later. The note must not
// quote the first or last line of the armor in full: earlier releases search for those lines.
func (m *membership) recoveryNote(now time.Time) string {
	data := "on the cluster with the masters " + plain(strings.Join(m.masters, ", "))
	first, then := "--join -", "--master HOST"
	if dir, err := os.ReadFile(filepath.Join(m.dir, dataFile)); err == nil && !joinedWithToken(m.dir) {
		data = "in " + plain(string(dir)) + " on that machine"
		first, then = "--data-dir DIR", "--data-dir DIR"
	}
	rights := "opens the volume, but lets no other machine in"
	if m.keys.HasRoot() {
		rights = "opens the volume and its backups, and lets other machines in"
	}
	return fmt.Sprintf(`This is a recovery copy of a key of lcfs, an encrypted filesystem.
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

Without lcfs, the program age prints the key. It is the file volume.key:

  sed -n '/^-----BEGIN/,/^-----END/p' copy.txt | age -d

`, m.keys.Volume, m.identity.CID, now.Format(time.DateOnly), cmp.Or(status.ThisHost(), "without a name"),
		buildVersion(), data, rights, first, then)
}

func joinedWithToken(dir string) bool {
	_, err := os.Stat(filepath.Join(dir, joinedFile))
	return err == nil
}
