package twin

import (
	"golang.org/x/sys/unix"
)

// changePermissionsElsewhere has another mount change the permissions of a file that this mount has
// open, and remove, replace or move its name. The file's permissions are used before and after.
// Single steps would seldom come in this order.
func (t *twin) changePermissionsElsewhere() {
	slot, ok := t.chooseFile()
	here, there := t.pair, pickOne(t, t.pairs...)
	if !ok || here == there {
		return
	}
	ino := t.held[slot].ino
	t.usePermissions(slot)
	t.switchToMount(there)
	if x, named := t.findName(ino); named {
		t.openTarget(slot, x, unix.O_RDONLY)
	}
	for _, i := range t.Perm(2) {
		[]func(uint64){t.changePermissions, t.takeName}[i](ino)
	}
	if t.oneIn(2) { // the other mount can then get a write lease
		t.releaseSlot(slot)
	}
	t.switchToMount(here)
	if t.oneIn(4) {
		t.pause()
	}
	if x, named := t.findName(ino); named {
		t.statInMount(x)
	}
	t.usePermissions(slot)
}

// changePermissions changes the mode, the owner or the access control list of an open file. It
// sometimes truncates the file, too: other mounts notify their kernels only of a file that has not
// shrunk.
func (t *twin) changePermissions(ino uint64) {
	slot, ok := t.chooseHeld(func(o object) bool { return o.ino == ino && o.isOpenFile() })
	if !ok {
		return
	}
	x := target{way: byProc, slot: slot}
	pickOne(t, t.setACL, t.setACL, t.setACL, t.chmod, t.chmod, t.chown)(x)
	if t.oneIn(2) {
		t.truncate(x)
	}
}

// takeName removes, replaces or moves a name of an inode.
func (t *twin) takeName(ino uint64) {
	x, named := t.findName(ino)
	switch {
	case !named:
	case t.oneIn(2):
		t.move(x, t.chooseName(false), 0)
	case t.oneIn(3):
		t.move(t.chooseName(true), x, 0)
	default:
		t.removeName(x)
	}
}

// usePermissions makes calls on an open file whose results show its permissions. The kernel keeps
// the access control list afterwards.
func (t *twin) usePermissions(slot int) {
	t.user = pickOne(t, alice, alice, bob)
	x := t.refreshPermissions(target{way: byProc, slot: slot})
	for _, i := range t.Perm(3) {
		[]func(target){t.access, t.truncate, t.readXattrs}[i](x)
	}
}
