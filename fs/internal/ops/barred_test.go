package ops_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// TestRemovedWithLeases removes a machine whose mount has a lease, and has missed the end of its
// session. A call that waits for the masters fails.
func TestRemovedWithLeases(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newWorld(t).mount(t, false)
		m.names.Grant([]lcfs.Ino{root}, true, metadata.Terms{})
		m.conn.SetTrust(0)
		defer m.conn.SetTrust(time.Hour)
		time.AfterFunc(time.Second, func() { m.conn.Barred.Store(true) })
		ctx, cancel := context.WithTimeout(bg, time.Minute)
		defer cancel()
		_, err := m.Create(ctx, root, "f", meta.TypeFile|0o600, 0, ops.Caller{})
		if lcfs.KindOf(err) != lcfs.Unauthenticated {
			t.Errorf("got %v, want the masters' refusal", err)
		}
	})
}
