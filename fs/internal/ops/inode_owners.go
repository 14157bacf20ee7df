package ops

import (
	"errors"
	"fmt"
	"math"
	"slices"
)

// IDPair says which id of this machine stands for a user or group in the volume. Processes of
// different releases exchange it as JSON.
type IDPair struct {
	Stored uint32 `json:"stored"`
	Local  uint32 `json:"local"`
}

// IDMap translates between the ids in the volume and those of this machine. The zero value changes
// no id.
//
// The translation is one to one, so a copy keeps every owner. A stored id whose number a pair has
// taken appears with the number that has become free: the pair 1000:1001 swaps the two.
type IDMap []IDPair

// maxIDPairs limits an IDMap, which each stat searches.
const maxIDPairs = 64

// Check returns an error unless the other methods can use m.
func (m IDMap) Check() error {
	if len(m) > maxIDPairs {
		return fmt.Errorf("it has more than %d pairs", maxIDPairs)
	}
	for i, p := range m {
		clashes := func(q IDPair) bool { return q != p && (q.Stored == p.Stored || q.Local == p.Local) }
		switch {
		case p.Stored == 0 || p.Local == 0:
			return errors.New("root keeps the id 0")
		case p.Stored == math.MaxUint32 || p.Local == math.MaxUint32:
			return fmt.Errorf("%d is no id", uint32(math.MaxUint32))
		case slices.ContainsFunc(m[:i], clashes):
			return fmt.Errorf("%d:%d has an id of an earlier pair", p.Stored, p.Local)
		}
	}
	return nil
}

func storedIDOf(p IDPair) uint32 { return p.Stored }
func localIDOf(p IDPair) uint32  { return p.Local }

// Local returns the id with which a stored id appears.
func (m IDMap) Local(stored uint32) uint32 { return m.translate(stored, storedIDOf, localIDOf) }

// Stored is the inverse of Local.
func (m IDMap) Stored(local uint32) uint32 { return m.translate(local, localIDOf, storedIDOf) }

func (m IDMap) translate(id uint32, from, to func(IDPair) uint32) uint32 {
	find := func(side func(IDPair) uint32) int {
		return slices.IndexFunc(m, func(p IDPair) bool { return side(p) == id })
	}
	if i := find(from); i >= 0 {
		return to(m[i])
	}
	// Follow the pairs backwards to the free number. They form no circle, as none begins at id.
	for i := find(to); i >= 0; i = find(to) {
		id = from(m[i])
	}
	return id
}

// Owners holds the maps of one mount. Operations take and return stored ids, so their caller
// translates.
type Owners struct{ Users, Groups IDMap }

// StoredCaller returns a caller on this machine with its stored ids.
func (o Owners) StoredCaller(who Caller) Caller {
	who.UID, who.GID = o.Users.Stored(who.UID), o.Groups.Stored(who.GID)
	return who
}

// LocalXattr returns the value of an extended attribute as this machine shows it. Only access
// control lists change. LocalXattr never writes to value.
func (o Owners) LocalXattr(name string, value []byte) []byte {
	return o.translateACL(name, value, IDMap.Local)
}

// StoredXattr is the inverse of LocalXattr.
func (o Owners) StoredXattr(name string, value []byte) []byte {
	return o.translateACL(name, value, IDMap.Stored)
}

func (o Owners) translateACL(name string, value []byte, translate func(IDMap, uint32) uint32) []byte {
	if len(o.Users)+len(o.Groups) == 0 || !isACL(name) {
		return value
	}
	entries, err := parseACL(value)
	if err != nil {
		return value // its receiver refuses it
	}
	for i, e := range entries {
		switch e.tag {
		case aclUser:
			entries[i].id = translate(o.Users, e.id)
		case aclGroup:
			entries[i].id = translate(o.Groups, e.id)
		}
	}
	return entries.encode()
}
