package ops

import (
	"errors"
	"fmt"
	"math"
	"slices"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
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

// Owners says how one mount translates owners. Operations take and return stored ids, so their
// caller translates.
type Owners struct {
	Users, Groups IDMap
	// Person, if not nil, appears as the owner of every inode, and the maps are empty. The volume
	// gets no id of this machine, and no set-ID bit on a regular file, which may be root's.
	Person *Caller
}

// LocalOwner returns the ids with which an inode appears.
func (o Owners) LocalOwner(a *Attr) (uid, gid uint32) {
	if o.Person != nil {
		return o.Person.UID, o.Person.GID
	}
	return o.Users.Local(a.UID), o.Groups.Local(a.GID)
}

// StoredCaller returns a caller on this machine with its stored ids.
func (o Owners) StoredCaller(who Caller) Caller {
	if o.Person != nil {
		return Caller{UID: metadata.OwnerOfDir, GID: metadata.OwnerOfDir, Umask: who.Umask}
	}
	who.UID, who.GID = o.Users.Stored(who.UID), o.Groups.Stored(who.GID)
	return who
}

// StoredChange returns a change on this machine with its stored ids. Kind NotPermitted: a person
// gives a file away. That fails also for root, or its 'rsync -a' would lose all owners and succeed.
// A person's change of the group has no effect, because 'rsync -a' sets each group of its user.
func (o Owners) StoredChange(c Change) (Change, error) {
	if o.Person != nil {
		if c.UID != nil && *c.UID != o.Person.UID {
			return c, &lcfs.Error{Op: "change owner", Kind: lcfs.NotPermitted}
		}
		c.UID, c.GID, c.isByPerson = nil, nil, true
	}
	if c.UID != nil {
		c.UID = new(o.Users.Stored(*c.UID))
	}
	if c.GID != nil {
		c.GID = new(o.Groups.Stored(*c.GID))
	}
	return c, nil
}

// limitModeOfPerson returns the mode that an inode gets if a person asks for this one.
func limitModeOfPerson(mode uint32) uint32 {
	if mode&meta.TypeMask == meta.TypeFile {
		mode &^= modeSetUID | modeSetGID
	}
	return mode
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
