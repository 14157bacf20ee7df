package keycmd

import (
	"slices"
	"strings"
	"testing"

	"lcfs/fs"
)

func TestRemovalNamesKeysOfSameHost(t *testing.T) {
	slot := func(label, host string) fs.Slot {
		s := fs.Slot{Label: label, Recipient: "age1" + label, Owner: label == "creator"}
		if host != "" {
			s.Last = &fs.Place{Host: host}
		}
		return s
	}
	slots := []fs.Slot{slot("creator", "a"), slot("a", "a"), slot("bob@laptop", "laptop"), slot("bob@desk", ""),
		slot("boot", "Laptop"), slot("desk-2", ""), slot("node-1", ""), slot("node-2", ""), slot("ann@pad", "pad"),
		slot("ann", "old")}
	for names, want := range map[string]string{
		"ann":             "ann@pad is out\nann is out\n",
		"node-1":          "node-1 is out\n",
		"bob boot desk-2": "bob@laptop is out\nbob@desk is out\nboot is out\ndesk-2 is out\n",
		"bob": "bob@laptop is removed\nbob@desk is removed\n" +
			`The same machine still has the key "boot"; to shut it out, run 'lcfs key remove boot'` + "\n" +
			`The same machine still has the key "desk-2"; to shut it out, run 'lcfs key remove desk-2'` + "\n",
		"a": "a is removed\n" +
			`The same machine still has the key "creator"; that key made the volume, and cannot be removed` + "\n",
	} {
		gone, err := chooseSlotsToRemove(slots, strings.Fields(names))
		kept := slices.DeleteFunc(slices.Clone(slots), func(s fs.Slot) bool { return hasLabel(gone, s.Label) })
		want = strings.ReplaceAll(want, "is out", "is out of this volume")
		if got := describeRemoval(gone, listKeysOnSameHosts(kept, gone...), ""); err != nil || got != want {
			t.Errorf("key remove %s says %q, %v; want %q", names, got, err, want)
		}
	}
}
