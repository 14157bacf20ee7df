package main

import (
	"os"
	"testing"
	"time"
)

func TestMain(m *testing.M) {
	runAsChild()
	os.Exit(m.Run())
}

// TestLeaderKilled has everybody work again after the leader was killed, in a small world.
func TestLeaderKilled(t *testing.T) {
	if err := measureRecovery(t.TempDir(), "", 10, 100, 2000, 1, 100*time.Millisecond); err != nil {
		t.Error(err)
	}
}
