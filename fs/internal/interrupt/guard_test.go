package interrupt

import (
	"context"
	"sync"
	"testing"

	"lcfs/pkg/lcfs"
)

func TestChangeHoldsOffInterruption(t *testing.T) {
	var g Guard
	for range 2 {
		if err := g.BeginChange(); err != nil {
			t.Fatal(err)
		}
	}
	if g.WithdrawChange(); g.TryInterrupt() {
		t.Error("the call is interrupted after its first change")
	}
	if g.WithdrawChange(); !g.TryInterrupt() {
		t.Error("a call without a change is not interrupted")
	}
	if err := g.BeginChange(); lcfs.KindOf(err) != lcfs.Interrupted {
		t.Errorf("a change of an interrupted call gives %v", err)
	}
}

func TestKilledCallRepeatsNoChange(t *testing.T) {
	var g Guard
	_ = g.BeginChange()
	if g.ForbidChanges(); !g.HasChange() || g.TryInterrupt() {
		t.Error("the change under way is forgotten")
	}
	if g.WithdrawChange(); g.BeginChange() == nil || !g.TryInterrupt() {
		t.Error("the call goes on after its change was refused")
	}
}

func TestChangeOrInterruptionWins(t *testing.T) {
	for range 10_000 {
		var g Guard
		var both sync.WaitGroup
		var hasBegun, isInterrupted bool
		both.Go(func() { hasBegun = g.BeginChange() == nil })
		both.Go(func() { isInterrupted = g.TryInterrupt() })
		if both.Wait(); hasBegun == isInterrupted {
			t.Fatalf("begun: %v, interrupted: %v", hasBegun, isInterrupted)
		}
	}
}

func TestShield(t *testing.T) {
	var g Guard
	mountEnd := make(chan struct{})
	g.Init(mountEnd)
	ctx, cancel := context.WithCancel(context.WithValue(t.Context(), GuardKey{}, &g))
	_, end := Shield(ctx)
	if g.TryInterrupt() {
		t.Error("a shielded call is interrupted")
	}
	if end(); !g.TryInterrupt() {
		t.Error("the shield outlasts its end")
	}
	cancel()
	shielded, end := Shield(ctx)
	defer end()
	if shielded.Err() != nil {
		t.Error("an earlier interruption ends the step")
	}
	close(mountEnd)
	if <-shielded.Done(); shielded.Err() == nil {
		t.Error("the step outlasts the mount")
	}
}
