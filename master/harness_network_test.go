package master

import (
	"crypto/tls"
	"net/http"
	"testing"

	"lcfs/pkg/client"
	"lcfs/test/cluster"
	"lcfs/test/harness/memnet"
)

// inVirtualTime runs a test beside the others, with a clock and a network of its own.
func inVirtualTime(t *testing.T, test func(*testing.T)) {
	t.Parallel()
	memnet.Run(t, test)
}

// runCase runs a subtest with inVirtualTime.
func runCase(t *testing.T, name string, test func(*testing.T)) {
	t.Run(name, func(t *testing.T) { inVirtualTime(t, test) })
}

// eachWay runs a test with a master that is reached from elsewhere, and with one that is reached
// from its own process.
func eachWay(t *testing.T, test func(*testing.T, *Master, client.Network)) {
	t.Parallel()
	for name, network := range map[string]func(*Master) client.Network{
		"network": func(m *Master) client.Network { return m.cfg.Network },
		"inside":  (*Master).Network,
	} {
		runCase(t, name, func(t *testing.T) {
			m, _ := startNew(t, testConfig(t))
			test(t, m, network(m))
		})
	}
}

// freeAddress returns a HOST:PORT on the test's network at which nobody listens.
func freeAddress(t testing.TB) string {
	if addr := memnet.FreeAddress(t); addr != "" {
		return addr
	}
	return cluster.FreeAddress()
}

// dialTLS is tls.Dial on the test's network.
func dialTLS(t *testing.T, addr string, c *tls.Config) (*tls.Conn, error) {
	raw, err := memnet.Of(t).Dial(t.Context(), addr)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { raw.Close() })
	conn := tls.Client(raw, c)
	return conn, conn.HandshakeContext(t.Context())
}

// newBrowser returns an HTTP client on the test's network. It accepts every certificate, as a
// person compares the fingerprint.
func newBrowser(t *testing.T) *http.Client {
	return &http.Client{Transport: &http.Transport{DialContext: memnet.Of(t).DialService, DisableKeepAlives: true,
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}}
}
