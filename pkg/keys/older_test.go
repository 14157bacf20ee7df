package keys

import (
	"path/filepath"
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
)

// keyringAfter returns the keyring that follows on k after some steps. "remove" removes the last
// member.
func keyringAfter(t *testing.T, k *Keyring, root *Identity, steps string) *Keyring {
	t.Helper()
	for step := range strings.FieldsSeq(steps) {
		var err error
		switch write, _ := k.Epochs(); step {
		case "add":
			k, _ = addMember(t, k, root, "guest")
		case "rotate":
			k, err = k.Rotate(root)
		case "remove":
			k, err = k.Rotate(root, k.slots[len(k.slots)-1].ID)
		case "retire":
			k, err = k.RetireEpochsBefore(root, write, k.serial)
		case "restore":
			k, err = k.Restored(root)
		default:
			t.Fatalf("no step %q", step)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	return encodeAndParse(t, k, root.Volume)
}

// TestInPlaceOf has the masters go back to a keyring, or hostile masters pretend so.
func TestInPlaceOf(t *testing.T) {
	root, first := newVolume(t)
	first, guest := addMember(t, first, root, "guest")
	for _, c := range []struct {
		common, masters, machine string // steps: of both histories, then of each
		withRoot, without        lcfs.Kind
	}{
		{"", "", "add add", 0, 0},
		{"", "", "rotate", 0, 0},
		{"", "", "add remove", 0, 0},
		{"add remove retire", "", "add rotate", 0, 0},
		{"", "", "rotate retire rotate retire", 0, lcfs.NotPermitted},
		{"add remove retire", "", "rotate retire", 0, lcfs.NotPermitted},
		{"add", "", "rotate retire remove", 0, lcfs.NotPermitted},
		// a removed member has the key of the masters' rows, and mounts have stopped accepting it
		{"add", "", "remove retire", lcfs.Conflict, lcfs.Conflict},
		{"", "", "add remove retire", lcfs.Conflict, lcfs.Conflict},
		{"add remove", "", "retire", lcfs.Conflict, lcfs.Conflict},
		{"add", "", "remove rotate retire", lcfs.Conflict, lcfs.Conflict},
		// the masters have changes that the machine lacks
		{"add", "remove", "add add", lcfs.Conflict, lcfs.Conflict},
		{"", "add", "rotate rotate", lcfs.Conflict, lcfs.Conflict},
		{"", "", "restore add", lcfs.Conflict, lcfs.Conflict},
	} {
		t.Run(c.common+"|"+c.masters+"|"+c.machine, func(t *testing.T) {
			common := keyringAfter(t, first, root, c.common)
			old, own := keyringAfter(t, common, root, c.masters), keyringAfter(t, common, root, c.machine)
			seen := Seen{Last: own}
			wantKind(t, "the old keyring", seen.Admits(old), lcfs.Unauthenticated)
			if old.Overtakes(own) || own.Overtakes(old) != (c.without == 0) {
				t.Error("masters take the wrong keyring")
			}
			for id, want := range map[*Identity]lcfs.Kind{root: c.withRoot, guest: c.without} {
				offer, err := own.InPlaceOf(old, id)
				if want != 0 || err != nil {
					wantKind(t, "the offer", err, want)
					continue
				}
				offer = encodeAndParse(t, offer, root.Volume)
				write, oldest := old.Epochs()
				if _, err := ringOf(t, offer, id).Rows(0, oldest); err != nil {
					t.Errorf("the masters' rows of epochs %d to %d: %v", oldest, write, err)
				}
				if err := seen.Admits(offer); err != nil || !offer.Overtakes(old) ||
					len(offer.slots) != len(own.slots) {
					t.Errorf("the offer is refused, or has other members: %v", err)
				}
			}
		})
	}
}

// TestForksUndoNoRemoval shows a machine keyrings with higher numbers, signed by a holder of the
// root key that has missed a removal. Hostile masters can get these through InPlaceOf.
func TestForksUndoNoRemoval(t *testing.T) {
	root, k := newVolume(t)
	k = keyringAfter(t, k, root, "add")
	removed := keyringAfter(t, k, root, "remove")
	seen := Seen{Last: keyringAfter(t, removed, root, "retire")}
	for _, fork := range []*Keyring{keyringAfter(t, k, root, "rotate retire rotate"), keyringAfter(t, removed, root, "add add")} {
		wantKind(t, "the fork", seen.Admits(fork), lcfs.Unauthenticated)
	}
}

// TestSeenAfterTrial keeps the keyrings of a cluster and of its restored backup in one file.
func TestSeenAfterTrial(t *testing.T) {
	root, first := newVolume(t)
	path := filepath.Join(t.TempDir(), "keyring")
	show := func(what string, k *Keyring, admitted bool) {
		t.Helper()
		seen, err := ReadSeen(path, root.Volume)
		if err != nil {
			t.Fatal(err)
		}
		if err := seen.Admits(k); (err == nil) != admitted {
			t.Errorf("%s: %v", what, err)
		}
		if err := k.Keep(path); err != nil {
			t.Fatal(err)
		}
		if last, err := LastSeen(path, root.Volume); err != nil ||
			(last.isOlderThan(k) == k.isOlderThan(last)) != admitted {
			t.Errorf("%s: keyring %d.%d is kept, %v", what, last.generation, last.serial, err)
		}
	}
	cluster := keyringAfter(t, first, root, "add")
	trial := keyringAfter(t, cluster, root, "restore")
	show("the cluster", cluster, true)
	show("the trial", trial, true)
	show("the cluster before it added a member", first, false)
	show("the cluster after the trial", cluster, true)
	show("the trial again", trial, true)
	removed := keyringAfter(t, cluster, root, "remove")
	show("the cluster after a removal", removed, true)
	show("the trial, which has the removed member", trial, false)
	show("the cluster before the removal", cluster, false)
	show("a later restore", keyringAfter(t, trial, root, "restore"), true)
}

func TestBackupThatIsNone(t *testing.T) {
	root, _ := newVolume(t)
	for _, text := range []string{"", "a letter\n", "age-encryption.org/v1\n-> X25"} {
		_, err := DecryptBackup(root, strings.NewReader(text))
		wantKind(t, text, err, lcfs.Corrupt)
	}
}
