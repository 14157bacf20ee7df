package edits

import (
	"slices"
	"strings"
	"testing"

	"lcfs/pkg/wire"
)

func TestMachines(t *testing.T) {
	ms := newMachines([]*wire.Machine{
		{Id: 1, Label: "bob's pc", Host: "desk"}, {Id: 2, Label: "bob's pc", Host: "desk"},
		{Id: 3, Label: "nodes", Host: "n1"}, {Id: 4, Label: "nodes", Host: "n2"},
		{Id: 5, Label: "laptop", Host: "Bob's PC"}, {Id: 6, Label: "agent", Host: "desk"},
		{Id: 7, Host: "old"}, {Id: 8, Host: "laptop"}, {Id: 9}, {Id: 10, Host: "unknown"},
	})
	for i, want := range []string{"unknown", "bob's pc", "bob's pc", "nodes@n1", "nodes@n2", "laptop", "agent", "old",
		"@laptop", "0000000000000009", "@unknown", "000000000000000b"} {
		id := MachineID(i)
		if found, err := ms.Find(want); ms.Name(id) != want || id != 0 && !slices.Contains(found, id) {
			t.Errorf("machine %d is %q, want %q, which gives %v, %v", i, ms.Name(id), want, found, err)
		}
	}
	for text, want := range map[string][]MachineID{"Bob's PC": {1, 2}, " bob's  pc\r\n": {1, 2}, "nodes": {3, 4},
		"N2": {4}, "laptop": {5}} {
		if got, err := ms.Find(text); !slices.Equal(got, want) {
			t.Errorf("%q gives %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"desk", "", "bad", "0000000000000000"} {
		if got, err := ms.Find(text); err == nil || !strings.Contains(err.Error(), `"agent", "bob's pc"`) {
			t.Errorf("%q gives %v, %v", text, got, err)
		}
	}
}

// TestReusedLabel has a removed key that has joined twice, and its successor on two hosts.
func TestReusedLabel(t *testing.T) {
	old, next := []byte("\x0a\x0b\x0c\x0d\x0e"), []byte("\x01\x02\x03\x04\x05")
	ms := newMachines([]*wire.Machine{
		{Id: 1, Label: "ci", Host: "a", Member: old, Removed: true}, {Id: 2, Label: "ci", Host: "a", Member: old, Removed: true},
		{Id: 3, Label: "ci", Host: "a", Member: next}, {Id: 4, Label: "ci", Host: "b", Member: next},
	})
	for name, want := range map[string][]MachineID{"ci:0a0b0c0d": {1, 2}, "ci:01020304@a": {3}, "ci@b": {4}} {
		if got, err := ms.Find(name); !slices.Equal(got, want) || ms.Name(want[0]) != name {
			t.Errorf("%q gives %v, %v; want %v, whose name is %q", name, got, err, want, ms.Name(want[0]))
		}
	}
	for _, text := range []string{"ci", "ci@a", "a"} {
		if got, err := ms.Find(text); err == nil || !strings.Contains(err.Error(), `"ci:0a0b0c0d" (removed)`) {
			t.Errorf("%q gives %v, %v", text, got, err)
		}
	}
}

// TestPerson has a person with a removed key, two present ones, and a key from before the persons.
func TestPerson(t *testing.T) {
	ms := newMachines([]*wire.Machine{
		{Id: 1, Label: "bob@pad", Host: "pad", Member: []byte{1}, Removed: true},
		{Id: 2, Label: "bob@pad", Host: "pad", Member: []byte{2}}, {Id: 3, Label: "Bob@desk", Host: "desk"},
		{Id: 4, Label: "bob", Host: "old"}, {Id: 5, Label: "bobby@pad", Host: "bob"},
	})
	for text, want := range map[string][]MachineID{" BOB\r\n": {1, 2, 3, 4}, "bob@desk": {3}, "bobby": {5}} {
		if got, err := ms.Find(text); !slices.Equal(got, want) {
			t.Errorf("%q gives %v, %v; want %v", text, got, err, want)
		}
	}
	for id := MachineID(1); id <= 5; id++ {
		if got, err := ms.Find(ms.Name(id)); !slices.Equal(got, []MachineID{id}) {
			t.Errorf("machine %d is %q, which gives %v, %v", id, ms.Name(id), got, err)
		}
	}
}

// TestSilentMounts has three keys on one host.
func TestSilentMounts(t *testing.T) {
	ms := newMachines([]*wire.Machine{{Id: 1, Host: "a"}, {Id: 2, Host: "a"}, {Id: 3, Host: "a", Removed: true},
		{Id: 4, Host: "b"}})
	silent := &wire.MountsFlushed{Without: []string{"a:/mnt"}, Machines: []uint64{1, 3}}
	for id := range MachineID(5) {
		if got := ms.HasMountAmong([]MachineID{id}, silent); got != (id == 1) {
			t.Errorf("machine %d is silent: %t", id, got)
		}
	}
}
