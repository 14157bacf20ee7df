package shares

import (
	"testing"

	"lcfs/pkg/lcfs"
)

// takeAll lets a party take as much as it can, and returns how much that is.
func takeAll(p *Pool, who Party) (n int64) {
	for p.Take(who, 1) {
		n++
	}
	return n
}

func TestEachPartyGetsHalfOfTheRest(t *testing.T) {
	p := NewPool(1024)
	// two pods with one uid, then another user beside the first pod, then users that are unknown
	parties := []Party{{1, UserOf(0)}, {2, UserOf(0)}, {1, UserOf(5)}, {Project: 3}, {Project: 4}, {Project: 5}}
	for i, who := range parties {
		if got := takeAll(p, who); got != 512>>i {
			t.Errorf("%+v got %d, want %d", who, got, 512>>i)
		}
	}
	for _, who := range parties {
		p.Add(who, -p.Held(who))
	}
	if p.Used() != 0 || len(p.parties)+len(p.projects)+len(p.users) != 0 {
		t.Errorf("after all have given back: %+v", p)
	}
	if got := takeAll(NewBuffer(1024), Party{}); got != 896 {
		t.Errorf("one party got %d of a buffer of 1024", got)
	}
}

// TestManyFaces: a pod with many uids, and a user in many projects, leave room for a stranger.
func TestManyFaces(t *testing.T) {
	for name, face := range map[string]func(uint32) Party{
		"pod":  func(i uint32) Party { return Party{1, UserOf(i)} },
		"user": func(i uint32) Party { return Party{lcfs.ProjectID(i), UserOf(1)} },
	} {
		p := NewPool(1024)
		for i := range uint32(100) {
			takeAll(p, face(i))
		}
		if got := takeAll(p, Party{200, UserOf(200)}); got != 32 {
			t.Errorf("beside a %s, a stranger got %d", name, got)
		}
	}
}
