package edits

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	unknownName = "unknown"
	namesShown  = 20 // in an error
	keyShown    = 8  // hex digits of a member key in a name
)

// String returns the id as Machines.Find takes it.
func (id MachineID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

type machine struct {
	label, host string
	key         string // the member key in hex; "" if the machine has shown none
	removed     bool
}

// keyName tells apart the keys with one label, which a removed key leaves free for its successor.
func (m machine) keyName() string { return m.label + ":" + m.key[:min(len(m.key), keyShown)] }

func (m machine) withHost(name string) string { return name + "@" + m.host }

// Machines names the machines of a volume, for one goroutine. Ids with the same key and host count
// as one machine, which has joined more than once.
type Machines struct {
	all   map[MachineID]machine
	names map[MachineID]string // results of Name
}

func newMachines(list []*wire.Machine) Machines {
	ms := Machines{map[MachineID]machine{}, map[MachineID]string{}}
	for _, m := range list {
		ms.all[MachineID(m.Id)] = machine{m.Label, m.Host, hex.EncodeToString(m.Member), m.Removed}
	}
	delete(ms.all, 0)
	return ms
}

// Name returns the first of these names for which Find gives only this machine: its key's label,
// LABEL@HOST, LABEL:KEY, LABEL:KEY@HOST, its id. A machine without a label has its host instead.
// The name is not escaped.
func (ms Machines) Name(id MachineID) string {
	m, ok := ms.all[id]
	switch {
	case id == 0:
		return unknownName
	case !ok:
		return id.String()
	case ms.names[id] != "":
		return ms.names[id]
	}
	isOther := func(other MachineID) bool { return ms.all[other] != m }
	ms.names[id] = id.String()
	for _, name := range []string{cmp.Or(m.label, m.host), m.withHost(m.label), m.keyName(), m.withHost(m.keyName())} {
		found := ms.matchPerson(name)
		if len(found) == 0 {
			found = ms.match(name)
		}
		isUnique := len(found) > 0 && !slices.ContainsFunc(found, isOther)
		if isUnique && m != (machine{}) && name != unknownName {
			ms.names[id] = name
			break
		}
	}
	return ms.names[id]
}

// Find returns the ids for a person, for a name as Name gives it, or for a host. A label stands for
// all machines with that key. Kinds: NotFound; Invalid if the text is no person, and fits machines
// with different keys.
func (ms Machines) Find(text string) ([]MachineID, error) {
	if found := ms.matchPerson(text); len(found) > 0 {
		return found, nil
	}
	found := ms.match(text)
	if len(found) == 0 {
		return nil, lcfs.Errorf("find machine", lcfs.NotFound, "no machine of this volume has the name %q", text).
			WithRemedy("choose one of %s", ms.listNames(slices.Collect(maps.Keys(ms.all))))
	}
	first := ms.all[found[0]]
	hasOtherKey := func(id MachineID) bool { return ms.all[id].label != first.label || ms.all[id].key != first.key }
	if slices.ContainsFunc(found, hasOtherKey) {
		return nil, lcfs.Errorf("find machine", lcfs.Invalid, "the name %q fits machines with different keys", text).
			WithRemedy("choose one of %s", ms.listNames(found))
	}
	return found, nil
}

// HasMountAmong reports whether one of the silent mounts belongs to one of some machines, and can
// still send changes.
func (ms Machines) HasMountAmong(ids []MachineID, silent *wire.MountsFlushed) bool {
	return slices.ContainsFunc(ids, func(id MachineID) bool {
		return !ms.all[id].removed && slices.Contains(silent.GetMachines(), uint64(id))
	})
}

// matchPerson returns the sorted ids of a person's machines, also of those with removed keys.
func (ms Machines) matchPerson(name string) []MachineID {
	labelOf := func(id MachineID) string { return ms.all[id].label }
	return keys.SelectPerson(slices.Sorted(maps.Keys(ms.all)), labelOf, name)
}

// match returns the sorted ids that fit a text best. The host comes last, because a machine can
// claim any host name.
func (ms Machines) match(text string) (found []MachineID) {
	folded := foldName(text)
	if folded == "" {
		return nil
	}
	for _, fits := range []func(MachineID, machine) bool{
		func(_ MachineID, m machine) bool { return m.label == text },
		func(_ MachineID, m machine) bool { return foldName(m.label) == folded },
		func(id MachineID, _ machine) bool { return id.String() == folded },
		func(_ MachineID, m machine) bool { return foldName(m.withHost(m.label)) == folded },
		func(_ MachineID, m machine) bool { return m.key != "" && foldName(m.keyName()) == folded },
		func(_ MachineID, m machine) bool { return m.key != "" && foldName(m.withHost(m.keyName())) == folded },
		func(_ MachineID, m machine) bool { return foldName(m.host) == folded },
	} {
		for id, m := range ms.all {
			if fits(id, m) {
				found = append(found, id)
			}
		}
		if len(found) > 0 {
			slices.Sort(found)
			return found
		}
	}
	// The masters may have edits of a machine, and lack its name.
	if n, _ := strconv.ParseUint(folded, 16, 64); n != 0 && MachineID(n).String() == folded {
		return []MachineID{MachineID(n)}
	}
	return nil
}

func foldName(name string) string { return strings.ToLower(strings.Join(strings.Fields(name), " ")) }

func (ms Machines) listNames(ids []MachineID) string {
	names, rest := map[string]bool{}, ""
	for _, id := range slices.Sorted(slices.Values(ids)) {
		if len(names) == namesShown {
			rest = ", or another name from 'lcfs log'"
			break
		}
		name := strconv.Quote(ms.Name(id))
		if ms.all[id].removed {
			name += " (removed)"
		}
		names[name] = true
	}
	return strings.Join(slices.Sorted(maps.Keys(names)), ", ") + rest
}
