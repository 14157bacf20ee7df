package keys

import (
	"bytes"
	"slices"
	"testing"

	"lcfs/pkg/lcfs"
)

func withRules(t *testing.T, k *Keyring, root *Identity, rules ...CompressionRule) *Keyring {
	t.Helper()
	next, err := k.SetCompressionRules(root, rules)
	if err != nil {
		t.Fatal(err)
	}
	return encodeAndParse(t, next, root.Volume)
}

// TestHasHadCompressionRules takes away a rule that is off, in a volume that has never compressed.
func TestHasHadCompressionRules(t *testing.T) {
	root, k := newVolume(t)
	if k.HasHadCompressionRules() {
		t.Error("a new volume has had rules")
	}
	for _, rules := range [][]CompressionRule{{{8, lcfs.NewFID(), false}}, nil} {
		k = withRules(t, k, root, rules...)
		if !k.HasHadCompressionRules() {
			t.Errorf("a volume with the rules %v has had none", rules)
		}
	}
}

// TestCompressionRules also checks the version, which alone keeps earlier releases out.
func TestCompressionRules(t *testing.T) {
	root, k := newVolume(t)
	k, guest := addMember(t, k, root, "guest")
	on, off := CompressionRule{7, lcfs.NewFID(), true}, CompressionRule{8, lcfs.NewFID(), false}
	if _, err := k.SetCompressionRules(guest, []CompressionRule{on}); lcfs.KindOf(err) != lcfs.NotPermitted {
		t.Errorf("without the root key: %v", err)
	}
	for _, step := range []struct {
		rules   []CompressionRule
		version byte
	}{{[]CompressionRule{off}, 1}, {[]CompressionRule{off, on}, 2}, {nil, 2},
		{slices.Repeat([]CompressionRule{on}, MaxCompressionRules), 2}} {
		k = keyringAfter(t, withRules(t, k, root, step.rules...), root, "add remove retire")
		if !slices.Equal(k.CompressionRules(), step.rules) || k.Bytes()[len(keyringMagic)] != step.version {
			t.Errorf("%d rules in version %d, want %d in %d", len(k.CompressionRules()), k.Bytes()[len(keyringMagic)],
				len(step.rules), step.version)
		}
		if _, err := k.Unlock(guest); err != nil {
			t.Error(err)
		}
		if v := keyringAfter(t, k, root, "restore").Bytes()[len(keyringMagic)]; v != step.version {
			t.Errorf("version %d after a restore, want %d", v, step.version)
		}
	}
	if _, err := k.SetCompressionRules(root, append(k.CompressionRules(), off)); lcfs.KindOf(err) != lcfs.Limit {
		t.Errorf("one rule too many: %v", err)
	}
}

func TestMastersChangeNoRule(t *testing.T) {
	root, first := newVolume(t)
	dir := CompressionRule{7, lcfs.NewFID(), true}
	on := withRules(t, first, root, dir)
	dir.On = false
	off := withRules(t, on, root, dir)

	forged := bytes.Clone(off.Bytes())
	forged[bytes.Index(forged, dir.FID[:])+len(dir.FID)] = 1
	if k, err := ParseKeyring(forged); err != nil || !k.CompressionRules()[0].On || k.Verify(root.Volume, 0, 0) == nil {
		t.Errorf("a changed rule does not break the signature: %v", err)
	}
	for _, last := range []*Keyring{off, keyringAfter(t, off, root, "restore")} {
		if (Seen{}).With(last).Admits(on) == nil {
			t.Errorf("a machine at generation %d goes back to a rule that was on", last.Generation())
		}
	}
	if k, err := off.RestoredAfter(keyringAfter(t, on, root, "restore"), root); err != nil ||
		!slices.Equal(k.CompressionRules(), off.CompressionRules()) {
		t.Errorf("the keyring of a trial turns the rule on again: %v", err)
	}
	for _, history := range []string{"", "rotate"} { // with a key that the later keyring lacks, too
		backup := keyringAfter(t, on, root, history)
		restored, err := backup.RestoredAfter(keyringAfter(t, off, root, "add add"), root)
		if err != nil || !slices.Equal(restored.CompressionRules(), off.CompressionRules()) {
			t.Errorf("a restore after %q turns the rule on again: %v", history, err)
		}
	}
}

// TestRestoreTurnsCompressionOff restores on machines that have missed the last rule.
func TestRestoreTurnsCompressionOff(t *testing.T) {
	root, first := newVolume(t)
	on, off := CompressionRule{7, lcfs.NewFID(), true}, CompressionRule{8, lcfs.NewFID(), false}
	backup := withRules(t, first, root, on, off)
	for _, seen := range []*Keyring{nil, first, backup, keyringAfter(t, backup, root, "rotate")} {
		restored, err := backup.RestoredAfter(seen, root)
		if err != nil {
			t.Fatal(err)
		}
		rules := encodeAndParse(t, restored, root.Volume).CompressionRules()
		if !slices.Equal(rules, []CompressionRule{off}) {
			t.Errorf("the restored rules are %v", rules)
		}
		if err := (Seen{}).With(restored).Admits(backup); err != nil && seen == backup {
			t.Errorf("a trial of the backup shuts the cluster out: %v", err)
		}
	}
}

// TestOffRuleHoldsInAnyOrder exempts one directory of a volume that compresses.
func TestOffRuleHoldsInAnyOrder(t *testing.T) {
	root, k := newVolume(t)
	on, off := CompressionRule{lcfs.RootIno, k.RootFID(), true}, CompressionRule{8, lcfs.NewFID(), false}
	for _, rules := range [][]CompressionRule{{on, off}, {off, on}} {
		ring, err := withRules(t, k, root, rules...).Unlock(root)
		if err != nil {
			t.Fatal(err)
		}
		if _, same := ring.CompressionEverywhere(); same {
			t.Errorf("the rules %v treat all files alike", rules)
		}
	}
}
