package client

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// TestRenewalAwaitsHandshake has a master that accepts the connection, and says nothing.
func TestRenewalAwaitsHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ca, err := pki.NewCA(lcfs.NewClusterID())
		check(t, err)
		id, err := ca.NewIdentity(lcfs.RoleClient, "c-1", time.Now())
		check(t, err)
		n := Network{Dialer: func(context.Context, string) (net.Conn, error) {
			here, _ := net.Pipe()
			return here, nil
		}}
		began := time.Now()
		_, err = n.fetchRenewedIdentity(t.Context(), id, []string{"master"})
		if waited := time.Since(began); waited != enrolTimeout || lcfs.KindOf(err) != lcfs.Unavailable {
			t.Errorf("after %v: %v", waited, err)
		}
	})
}
