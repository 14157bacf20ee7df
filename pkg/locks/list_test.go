package locks

import (
	"testing"

	"lcfs/pkg/lcfs"
)

func TestList(t *testing.T) {
	tab, file := New(), File{Ino: 1}
	lock := func(owner string, off int64) Lock {
		return Lock{Ino: 1, Owner: parseOwner(owner), Range: lcfs.Range{Off: off, Len: 1}, Write: true}
	}
	for _, off := range []int64{4, 0, 2} {
		tab.Ask(Request{Lock: lock("a1", off)})
	}
	if !tab.Lease(parseOwner("a1").SID, file) {
		t.Fatal("no lease")
	}
	tab.Ask(Request{Lock: lock("b1", 0), Number: 1, Test: true})
	tab.Ask(Request{Lock: lock("b1", 2), Number: 2, Wait: true})
	held, waiting, more := tab.List(file, 2)
	if len(held) != 1 || !held[0].IsLease() || more {
		t.Errorf("under a lease, the locks are %v", held)
	}
	if _, err := tab.Return(held[0].SID, file, []Lock{lock("a1", 4), lock("a1", 0), lock("a1", 2)}); err != nil {
		t.Fatal(err)
	}
	if held, _, more = tab.List(file, 2); len(held) != 2 || held[1] != lock("a1", 2) || !more {
		t.Errorf("the first locks are %v; more: %v", held, more)
	}
	if len(waiting) != 1 || waiting[0] != lock("b1", 2) {
		t.Errorf("the requests are %v", waiting)
	}
}
