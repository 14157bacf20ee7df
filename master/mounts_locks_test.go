package master

import (
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// TestLockLeaseIsKept has a mount that lives, and does not return its lease on a file's locks.
// Another mount's request that must not wait is refused in the end, and the lease ends with the
// holder's next hello.
func TestLockLeaseIsKept(t *testing.T) { inVirtualTime(t, testLockLeaseIsKept) }

func testLockLeaseIsKept(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	holder, other := newMount(t, m), newMount(t, m)
	holder.connect(&wire.Hello{})
	other.connect(&wire.Hello{})
	holder.say(&wire.Up{Body: &wire.Up_LeaseLocks{LeaseLocks: &wire.LockLease{Ino: 5}}})
	if d := holder.next(); d.Kind != 0 {
		t.Fatalf("no lease: %v", d)
	}
	try := func() {
		other.say(&wire.Up{Body: &wire.Up_SetLock{SetLock: &wire.SetLock{Number: other.id,
			Lock: &wire.Lock{Ino: 5, Length: 1}}}})
	}
	try()
	for holder.awaitUnasked().GetRecallLocks().GetIno() != 5 {
	}
	if d := other.next(); lcfs.Kind(d.Kind) != lcfs.Locked {
		t.Errorf("while the lease is kept: %v", d)
	}
	holder.connect(&wire.Hello{})
	try()
	if d := other.next(); d.Kind != 0 {
		t.Errorf("after the holder's hello: %v", d)
	}
}
