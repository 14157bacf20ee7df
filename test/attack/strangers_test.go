package attack

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
	"lcfs/test/cluster"
)

// TestStrangers talks to every port that the cluster listens at, without a certificate, with
// one of another authority, and with one of the wrong role; and to the data plane with a
// ticket that no master has made.
func TestStrangers(t *testing.T) {
	c := cluster.New(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1})
	member := memberIdentity(t, c)
	status, err := c.Status()
	must(t, err)
	master, data := masterAddr(t, c), status.Chunkservers[0].Addr

	known := []string{master, data}
	for _, first := range []string{master, data} {
		gossip, web := addrPlusPorts(t, first, 1), addrPlusPorts(t, first, 2)
		known = append(known, gossip, web)
		gossipIsSilent(t, gossip)
		if resp, err := http.Get("http://" + web + "/metrics"); err != nil {
			t.Error(err)
		} else {
			resp.Body.Close()
		}
	}
	for _, addr := range listListeners(t, master) {
		if !slices.Contains(known, addr) {
			t.Errorf("somebody listens at %s, which this test does not know", addr)
		}
	}

	calls := controlCalls()
	for who, cfg := range foreignTLSConfigs(t, member) {
		for name, call := range calls {
			if err := callWithTLS(t, master, cfg, call); err == nil {
				t.Errorf("a master has answered %s to somebody %s", name, who)
			}
		}
	}
	for name, call := range calls {
		err := callWithTLS(t, master, member.ClientTLS(lcfs.RoleMaster, ""), call)
		if allowed := name == "Status" || name == "Session"; (err == nil) != allowed {
			t.Errorf("a client asks for %s: %v; that it may is %v", name, err, allowed)
		}
	}
	raft := member.ClientTLS(lcfs.RoleMaster, "", pki.ProtoRaft)
	if conn, err := tls.Dial("tcp", master, raft); err == nil {
		must(t, conn.SetDeadline(time.Now().Add(10*time.Second)))
		_, _ = conn.Write([]byte("lcfs-rft\x01i\x00")) // refused already, or now
		if n, err := conn.Read(make([]byte, 1)); err == nil {
			t.Errorf("a client has got %d bytes from raft", n)
		}
		conn.Close()
	}
	forgedTicket(t, member.CID, status.Chunkservers[0].ID, data)
}

// controlCalls has one call of each service.
func controlCalls() map[string]func(context.Context, *grpc.ClientConn) error {
	return map[string]func(context.Context, *grpc.ClientConn) error{
		"Status": func(ctx context.Context, conn *grpc.ClientConn) error {
			_, err := wire.NewAdminClient(conn).Status(ctx, &wire.StatusRequest{})
			return err
		},
		"CreateToken": func(ctx context.Context, conn *grpc.ClientConn) error {
			_, err := wire.NewAdminClient(conn).CreateToken(ctx, &wire.CreateTokenRequest{Role: uint32(lcfs.RoleMaster),
				Ttl: int64(time.Hour)})
			return err
		},
		"Set": func(ctx context.Context, conn *grpc.ClientConn) error {
			_, err := wire.NewAdminClient(conn).Set(ctx, &wire.SetRequest{Values: map[string]string{"replicas": "1"}})
			return err
		},
		"Session": func(ctx context.Context, conn *grpc.ClientConn) error {
			s, err := wire.NewSessionClient(conn).Stream(ctx)
			if err != nil {
				return err
			}
			sid := lcfs.NewSessionID()
			if err := s.Send(&wire.Up{Body: &wire.Up_Hello{Hello: &wire.Hello{Sid: sid[:]}}}); err != nil {
				return err
			}
			d, err := s.Recv()
			// The caller has got through if the master refuses the missing version.
			if err == nil && d.Kind != 0 && lcfs.Kind(d.Kind) != lcfs.VersionMismatch {
				err = lcfs.Kind(d.Kind)
			}
			return err
		},
		"Control": func(ctx context.Context, conn *grpc.ClientConn) error {
			s, err := wire.NewControlClient(conn).Stream(ctx)
			if err != nil {
				return err
			}
			if err := s.Send(&wire.Report{}); err != nil {
				return err
			}
			_, err = s.Recv()
			return err
		},
	}
}

func callWithTLS(t *testing.T, addr string, cfg *tls.Config, call func(context.Context, *grpc.ClientConn) error) error {
	t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(credentials.NewTLS(cfg)))
	must(t, err)
	defer conn.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	return call(ctx, conn)
}

// foreignTLSConfigs returns ways to come without credentials of this cluster.
func foreignTLSConfigs(t *testing.T, member *pki.Identity) map[string]*tls.Config {
	t.Helper()
	all := map[string]*tls.Config{"without a certificate": pki.EnrolTLS(pki.Fingerprint(member.CA))}
	ca, err := pki.NewCA(member.CID) // the same name, another key
	must(t, err)
	for _, role := range []lcfs.Role{lcfs.RoleMaster, lcfs.RoleChunkserver, lcfs.RoleClient} {
		id, err := ca.NewIdentity(role, "mallory", time.Now())
		must(t, err)
		cfg := pki.EnrolTLS(pki.Fingerprint(member.CA))
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &id.Cert, nil }
		all[fmt.Sprintf("with a foreign certificate as %s", role)] = cfg
	}
	return all
}

// forgedTicket connects to the data plane with a ticket that looks right, made with a key of our
// own.
func forgedTicket(t *testing.T, cid lcfs.ClusterID, server, addr string) {
	t.Helper()
	id, now := lcfs.ServerID(server), time.Now()
	ticket, secret := pki.NewTicketKey().Server(id, pki.Hour(now)).Ticket(pki.Ticket{Server: id,
		Session: lcfs.NewSessionID(),
		Role:    lcfs.RoleClient, Expiry: now.Add(time.Hour).UnixMilli()})
	for _, ticket := range [][]byte{nil, []byte("ticket"), ticket} {
		conn, err := net.Dial("tcp", addr)
		must(t, err)
		c, err := wire.ConnectData(conn, cid, ticket, secret)
		if err != nil {
			continue // refused at once
		}
		if err := c.WriteFrame(wire.Frame{Op: wire.OpRead, ID: 1, Chunk: 1 << 48, Count: 64}, nil); err == nil {
			if f, err := c.ReadFrame(30 * time.Second); err == nil {
				t.Errorf("a chunkserver has answered a forged ticket with %+v", f)
			}
		}
		c.Close()
	}
}

// gossipIsSilent sends what is not encrypted with the cluster's key.
func gossipIsSilent(t *testing.T, addr string) {
	t.Helper()
	conn, err := net.Dial("tcp", addr)
	must(t, err)
	defer conn.Close()
	must(t, conn.SetDeadline(time.Now().Add(30*time.Second)))
	// a state exchange of memberlist, in the clear
	_, err = conn.Write(append([]byte{6}, make([]byte, 64)...))
	must(t, err)
	must(t, conn.(*net.TCPConn).CloseWrite())
	var got bytes.Buffer
	_, _ = got.ReadFrom(conn)
	if bytes.Contains(got.Bytes(), []byte("master-1")) || bytes.Contains(got.Bytes(), []byte("chunkserver-1")) {
		t.Errorf("gossip at %s tells a stranger %q", addr, got.Bytes())
	}
}

func memberIdentity(t *testing.T, c *cluster.Cluster) *pki.Identity {
	t.Helper()
	found, err := filepath.Glob(filepath.Join(c.Dir, "state", "*", pki.IdentityFile))
	if err != nil || len(found) != 1 {
		t.Fatal(found, err)
	}
	id, err := pki.Load(filepath.Dir(found[0]))
	must(t, err)
	return id
}

func masterAddr(t *testing.T, c *cluster.Cluster) string {
	t.Helper()
	env, err := os.ReadFile(filepath.Join(c.Dir, "env"))
	must(t, err)
	_, rest, _ := strings.Cut(string(env), "LCFS_MASTER=")
	return strings.Fields(rest)[0]
}

// addrPlusPorts is the address some ports further.
func addrPlusPorts(t *testing.T, addr string, n int) string {
	t.Helper()
	host, port, err := net.SplitHostPort(addr)
	must(t, err)
	p, err := strconv.Atoi(port)
	must(t, err)
	return net.JoinHostPort(host, strconv.Itoa(p+n))
}

// listListeners lists where anything listens by TCP at the host of addr: state 0A in /proc/net/tcp,
// proc(5).
func listListeners(t *testing.T, addr string) (found []string) {
	t.Helper()
	host, _, err := net.SplitHostPort(addr)
	must(t, err)
	b, err := os.ReadFile("/proc/net/tcp")
	must(t, err)
	for line := range strings.Lines(string(b)) {
		f := strings.Fields(line)
		if len(f) < 4 || f[3] != "0A" {
			continue
		}
		at, port, _ := strings.Cut(f[1], ":")
		ip, err := hex.DecodeString(at)
		must(t, err)
		slices.Reverse(ip)
		p, err := strconv.ParseUint(port, 16, 16)
		must(t, err)
		if net.IP(ip).String() == host {
			found = append(found, fmt.Sprintf("%s:%d", host, p))
		}
	}
	if len(found) == 0 {
		t.Fatal("nobody listens: this test sees nothing")
	}
	return found
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
