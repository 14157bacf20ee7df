package ops

import (
	"encoding/binary"
	"slices"

	"lcfs/fs/internal/metadata"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
	"lcfs/pkg/seal"
)

// The kernel keeps access control lists in these extended attributes, and enforces them. This
// package keeps the lists consistent with the mode, and gives new inodes their inherited lists.
const (
	aclAccess  = "system.posix_acl_access"
	aclDefault = "system.posix_acl_default" // of a directory; new inodes in it inherit the list
)

func isACL(name string) bool { return name == aclAccess || name == aclDefault }

// aclFlag returns the inode flag that says whether the inode may have the named list.
func aclFlag(name string) uint32 {
	if name == aclAccess {
		return metadata.FlagACL
	}
	return metadata.FlagDefaultACL
}

// MayHaveChangedACL is false if an inode's access control lists have never changed.
func MayHaveChangedACL(a *Attr) bool {
	return a.Flags&(metadata.FlagACL|metadata.FlagDefaultACL) != 0 && a.Ctime != a.Btime
}

// Tags of entries, in their order in a list.
const (
	aclUserObj  = 0x01
	aclUser     = 0x02
	aclGroupObj = 0x04
	aclGroup    = 0x08
	aclMask     = 0x10
	aclOther    = 0x20
)

// acl is an access control list, as in linux/posix_acl_xattr.h: a version, then 8 bytes for each
// entry.
type acl []aclEntry

type aclEntry struct {
	tag, perm uint16
	id        uint32
}

const aclVersion = 2

// parseACL parses a list. An empty list gives nil. Kind Invalid.
func parseACL(b []byte) (a acl, err error) {
	bad := lcfs.Errorf("read access control list", lcfs.Invalid, "%d bytes", len(b))
	if len(b) < 4 || len(b)%8 != 4 || binary.LittleEndian.Uint32(b) != aclVersion {
		return nil, bad
	}
	var tags uint16
	for b = b[4:]; len(b) > 0; b = b[8:] {
		e := aclEntry{binary.LittleEndian.Uint16(b), binary.LittleEndian.Uint16(b[2:]),
			binary.LittleEndian.Uint32(b[4:])}
		if e.perm > 7 || e.tag == 0 || e.tag > aclOther || e.tag&(e.tag-1) != 0 {
			return nil, bad
		}
		tags |= e.tag
		a = append(a, e)
	}
	if need := uint16(aclUserObj | aclGroupObj | aclOther); a != nil && tags&need != need ||
		tags&(aclUser|aclGroup) != 0 && tags&aclMask == 0 {
		return nil, bad
	}
	return a, nil
}

func (a acl) encode() []byte {
	b := binary.LittleEndian.AppendUint32(make([]byte, 0, 4+8*len(a)), aclVersion)
	for _, e := range a {
		b = binary.LittleEndian.AppendUint16(b, e.tag)
		b = binary.LittleEndian.AppendUint16(b, e.perm)
		b = binary.LittleEndian.AppendUint32(b, e.id)
	}
	return b
}

// fitsInMode reports whether the mode alone can express the list.
func (a acl) fitsInMode() bool { return len(a) == 3 }

// modeEntries returns the entries that stand for a mode's three digits.
func (a acl) modeEntries() [3]*aclEntry {
	var c [3]*aclEntry
	for i := range a {
		switch e := &a[i]; e.tag {
		case aclUserObj:
			c[0] = e
		case aclGroupObj:
			if c[1] == nil {
				c[1] = e
			}
		case aclMask:
			c[1] = e
		case aclOther:
			c[2] = e
		}
	}
	return c
}

// applyToMode returns mode with the permission bits of the list.
func (a acl) applyToMode(mode uint32) uint32 {
	c := a.modeEntries()
	return mode&^0o777 | uint32(c[0].perm)<<6 | uint32(c[1].perm)<<3 | uint32(c[2].perm)
}

// afterChmod returns the list as it is after a chmod to mode.
func (a acl) afterChmod(mode uint32) acl {
	a = slices.Clone(a)
	for i, e := range a.modeEntries() {
		e.perm = uint16(mode >> (6 - 3*i) & 7)
	}
	return a
}

// forNewInode derives the list of a new inode from the directory's default list. The result grants
// nothing that mode does not.
func (a acl) forNewInode(mode uint32) acl {
	a = slices.Clone(a)
	for i, e := range a.modeEntries() {
		e.perm &= uint16(mode >> (6 - 3*i) & 7)
	}
	return a
}

// AdmitsNonOwner reports whether an inode grants permissions to a user who is neither its owner nor
// root, by the rules of acl(5). list is the inode's access list, or nil. need is a digit of a mode.
// Without groups the user is unknown, and the inode must admit everybody.
func AdmitsNonOwner(rec *meta.Inode, list []byte, uid uint32, groups []uint32, need uint16) bool {
	mask, others := uint16(rec.Mode>>3&7), uint16(rec.Mode&7)
	entries := acl{{tag: aclGroupObj, perm: mask}}
	if list != nil {
		var err error
		if entries, err = parseACL(list); err != nil {
			return false
		}
	}
	isInGroup, groupGrants := false, false
	for _, e := range entries {
		grants := e.perm&mask&need == need
		switch {
		case e.tag == aclUserObj || e.tag == aclOther:
		case len(groups) == 0 && !grants:
			return false
		case len(groups) == 0:
		case e.tag == aclUser && e.id == uid:
			return grants
		case e.tag == aclGroupObj && slices.Contains(groups, rec.GID),
			e.tag == aclGroup && slices.Contains(groups, e.id):
			isInGroup, groupGrants = true, groupGrants || grants
		}
	}
	if isInGroup {
		return groupGrants
	}
	return others&need == need
}

// readACL reads one of an inode's lists, and returns nil if there is none. If the inode never had
// the list, a check of its flags is enough.
func readACL(tx *metadata.Tx, n *metadata.Node, name string) (acl, error) {
	if n.Rec.Flags&aclFlag(name) == 0 {
		return nil, nil
	}
	b, err := tx.Xattr(n, name)
	if lcfs.KindOf(err) == lcfs.NoAttr {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return parseACL(b)
}

// writeACL sets one of an inode's lists, or removes it if a is nil. An access list that the mode
// can express is stored only in the mode. The Tx must have read the inode's extended attributes.
func writeACL(tx *metadata.Tx, n *metadata.Node, name string, a acl) error {
	if name == aclAccess && a != nil {
		rec := tx.Edit(n)
		if rec.Mode = a.applyToMode(rec.Mode); a.fitsInMode() {
			a = nil
		}
	}
	if a != nil {
		tx.Edit(n).Flags |= aclFlag(name)
		return tx.SetXattr(n, name, seal.ValueXattr, a.encode())
	}
	if _, err := tx.Xattr(n, name); err != nil {
		return nil // there is none
	}
	return tx.SetXattr(n, name, seal.ValueXattr, nil)
}
