package master

import (
	"crypto/tls"
	"io"
	"testing"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// TestLaneOfAnother holds that only the machine of a stream can open its lane, even with the token.
func TestLaneOfAnother(t *testing.T) { inVirtualTime(t, testLaneOfAnother) }

func testLaneOfAnother(t *testing.T) {
	m, _ := startNew(t, testConfig(t))
	f := newMount(t, m)
	token := f.connect(&wire.Hello{}).GetWelcome().GetLane()
	nobody := f.identity.ClientTLS(lcfs.RoleMaster, "", pki.ProtoLane)
	nobody.GetClientCertificate = nil
	as := func(i *pki.Identity) *tls.Config { return i.ClientTLS(lcfs.RoleMaster, "", pki.ProtoLane) }
	for _, c := range []struct {
		who   string
		cfg   *tls.Config
		taken bool
	}{
		{"a machine without a certificate", nobody, false},
		{"another mount", as(join(t, m, lcfs.RoleClient, "")), false},
		{"a chunkserver", as(join(t, m, lcfs.RoleChunkserver, "chunkserver-1")), false},
		{"the mount", as(f.identity), true},
	} {
		conn, err := dialTLS(t, m.Addr(), c.cfg)
		if err != nil {
			t.Fatal(err)
		}
		if _, err = conn.Write(append(f.sid[:], token...)); err == nil {
			_, err = io.ReadFull(conn, make([]byte, 1))
		}
		if conn.Close(); (err == nil) != c.taken {
			t.Errorf("the lane of %s: %v", c.who, err)
		}
	}
}
