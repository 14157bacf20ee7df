package main

import (
	"strings"
	"testing"

	"lcfs/cmd/lcfs/internal/daemon"
)

// TestOlderProcess says what to do if the process behind a mount does not know a question.
func TestOlderProcess(t *testing.T) {
	err := fail("find the keys", explainOlderProcess(daemon.ErrOlder), "")
	if !strings.Contains(err.Error(), "older release") || !strings.Contains(err.Error(), "mount again") {
		t.Errorf("it says %v", err)
	}
}
