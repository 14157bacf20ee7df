package losses

import (
	"testing"

	"lcfs/internal/handover"
	"lcfs/internal/handover/handovertest"
	"lcfs/pkg/lcfs"
)

func TestInherit(t *testing.T) {
	memory := handovertest.New(t)
	l := NewShared(memory.Memory)
	first, _ := l.Open(7), l.Open(7)
	l.Add(7, lcfs.NoSpace)
	l.Add(8, lcfs.Fenced)
	l.MarkReported(8)
	_, _ = first.Fsync(), l.Sync()
	l.Add(9, lcfs.Quota)

	memory = memory.Heir(t)
	l = NewShared(memory.Memory)
	if err := l.Reopen(7).Fsync(); lcfs.KindOf(err) != lcfs.NoSpace {
		t.Errorf("a handle that has not reported the loss gets %v", err)
	}
	if err := l.Open(7).Fsync(); err != nil {
		t.Errorf("a new handle gets a loss that fsync has reported: %v", err)
	}
	if told, untold := l.UnreportedLoss(8), l.UnreportedLoss(9); told != nil || lcfs.KindOf(untold) != lcfs.Quota {
		t.Errorf("a rename would get %v for a reported loss, and %v for another", told, untold)
	}
	if err := l.Sync(); err == nil || err.Error() != l.UnreportedLoss(9).Error() {
		t.Errorf("Sync reports %v, want only the loss since the last Sync", err)
	}
	l.Close(7)
	l.Close(7)
	if n := len(memory.Heir(t).Inherited(handover.Loss)); n != 2 {
		t.Errorf("%d records, want those of the two losses that no fsync has reported", n)
	}
}

// TestInheritRollback: the masters go back, and a handle first writes in the next process.
func TestInheritRollback(t *testing.T) {
	memory := handovertest.New(t)
	l := NewShared(memory.Memory)
	l.Open(7).BeginWriting()
	l.LoseOpenChanges(lcfs.Fenced)
	l.Add(8, lcfs.NoSpace)

	l = NewShared(memory.Heir(t).Memory)
	older, other := l.Reopen(7), l.Reopen(8)
	older.AssumeWritten()
	other.AssumeWritten()
	if first, second := older.Write(), older.Write(); lcfs.KindOf(first) != lcfs.IO || second != nil {
		t.Errorf("the writes return %v and %v", first, second)
	}
	if later, full := l.Open(7).Write(), other.Write(); later != nil || full != nil {
		t.Errorf("a later handle gets %v, and the handle of another file %v", later, full)
	}
}
