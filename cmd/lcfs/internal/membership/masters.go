package membership

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"net"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/status"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/lookup"
	"lcfs/pkg/wire"
)

// ReachableMasters returns the masters that accept a connection, in their order, or all if none
// does. It waits half a second longer than the quickest master takes. So a machine that is off, or
// a closed port, does not use up the patience of a command.
func ReachableMasters(ctx context.Context, masters []string) []string {
	if len(masters) < 2 {
		for _, addr := range masters {
			lookup.Await(ctx, addr)
		}
		return masters
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan string)
	for _, addr := range masters {
		go func() {
			lookup.Await(ctx, addr)
			conn, err := lookup.Dial(ctx, &net.Dialer{Timeout: 3 * time.Second}, addr)
			if err != nil {
				results <- ""
				return
			}
			conn.Close()
			results <- addr
		}()
	}
	var open []string
	for range masters {
		if addr := <-results; addr != "" {
			open = append(open, addr)
			defer time.AfterFunc(500*time.Millisecond, cancel).Stop()
		}
	}
	if len(open) == 0 {
		return masters
	}
	return slices.DeleteFunc(slices.Clone(masters), func(addr string) bool { return !slices.Contains(open, addr) })
}

// CallMasters tries the masters in turn until one is available. A wrong server at an address
// decides the error only if no master is reached.
func (m *Membership) CallMasters(ctx context.Context, masters []string,
	call func(context.Context, wire.AdminClient) error) (err error) {
	var stranger error
	reached := false
	for _, addr := range masters {
		conn, e := client.Network{}.DialMaster(addr, m.Identity)
		if e != nil {
			err = e
			continue
		}
		e = wire.FromStatus(call(ctx, client.NewAdmin(conn, "the master at "+addr)))
		reached = reached || client.IsConnected(conn)
		conn.Close()
		if wire.IsWrongServer(e) {
			stranger = cmp.Or(stranger, e)
			continue
		}
		err = e
		if lcfs.KindOf(err) != lcfs.Unavailable { // Unavailable: this master is down or knows no leader
			return err
		}
	}
	if reached {
		return cmp.Or(err, stranger)
	}
	return cmp.Or(stranger, err)
}

// CheckReleases refuses if one of the masters answers, and is too old for this program.
func (m *Membership) CheckReleases(ctx context.Context, masters []string) error {
	ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
	defer cancel()
	var checks errgroup.Group
	for _, addr := range slices.Compact(slices.Sorted(slices.Values(masters))) {
		checks.Go(func() error {
			conn, err := client.Network{}.DialMaster(addr, m.Identity)
			if err != nil {
				return nil // as for a master that does not answer
			}
			defer conn.Close()
			err = wire.FromStatus(client.CheckRelease(ctx, conn, "the master at "+addr))
			if lcfs.KindOf(err) != lcfs.VersionMismatch {
				return nil
			}
			return cli.Fail("check the masters", err, "")
		})
	}
	return checks.Wait()
}

// CallLeader makes a call that only the leader answers, at each of m's masters in turn.
func CallLeader[Q, R any](ctx context.Context, m *Membership, call client.AdminCall[Q, R],
	q *Q) (r *R, err error) {
	err = m.CallMasters(ctx, ReachableMasters(ctx, m.Masters), func(ctx context.Context, c wire.AdminClient) (e error) {
		ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		r, e = call(c, ctx, q)
		return e
	})
	if r == nil && err == nil { // no master is known
		err = lcfs.Unavailable
	}
	return r, err
}

// FetchStatus asks one master for the status, with a timeout.
func FetchStatus(ctx context.Context, c wire.AdminClient, alone bool) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	r, err := c.Status(ctx, &wire.StatusRequest{Alone: alone})
	return r.GetJson(), err
}

// An AdminCall makes requests to one master.
type AdminCall = func(context.Context, wire.AdminClient) error

// AskStatus returns the status, as JSON, from the first master of callAny that answers.
func AskStatus(ctx context.Context, callAny func(context.Context, AdminCall) error) (b []byte, err error) {
	for _, alone := range []bool{false, true} { // without a leader, any master reports its own view
		err = callAny(ctx, func(ctx context.Context, c wire.AdminClient) (err error) {
			b, err = FetchStatus(ctx, c, alone)
			return err
		})
		if lcfs.KindOf(err) != lcfs.Unavailable {
			break
		}
	}
	return b, err
}

// AskStatus returns the status, as JSON, from these masters, or by default from m's own.
func (m *Membership) AskStatus(ctx context.Context, masters []string) ([]byte, error) {
	if len(masters) == 0 {
		masters = m.Masters
	}
	masters = ReachableMasters(ctx, masters)
	return AskStatus(ctx, func(ctx context.Context, call AdminCall) error { return m.CallMasters(ctx, masters, call) })
}

// FetchCluster is AskStatus with a decoded result.
func (m *Membership) FetchCluster(ctx context.Context, masters []string) (s status.Cluster, err error) {
	b, err := m.AskStatus(ctx, masters)
	if err == nil {
		err = json.Unmarshal(b, &s)
	}
	return s, err
}

// IsAcceptedBy reports whether no master refuses this machine's identity. It asks them all, because
// a master that was removed with this machine does not know of the removal. It also reports false
// if all answers come from wrong servers.
func (m *Membership) IsAcceptedBy(ctx context.Context, masters []string) bool {
	masters = ReachableMasters(ctx, masters)
	strangers := 0
	for _, addr := range masters {
		err := m.CallMasters(ctx, []string{addr}, func(ctx context.Context, c wire.AdminClient) error {
			_, err := FetchStatus(ctx, c, true)
			return err
		})
		if wire.IsWrongServer(err) {
			strangers++
		} else if lcfs.KindOf(err) == lcfs.Unauthenticated {
			return false
		}
	}
	return strangers == 0 || strangers < len(masters)
}

// askClusterID asks the masters for the id of their cluster. The answer is not authenticated: it
// only selects the identity to try.
func askClusterID(ctx context.Context, masters []string) (cid string, err error) {
	for _, addr := range masters {
		if cid, err = askClusterIDAt(ctx, addr); err == nil {
			return cid, nil
		}
	}
	return "", err
}

func askClusterIDAt(ctx context.Context, addr string) (string, error) {
	const patience = 5 * time.Second
	lookup.Await(ctx, addr)
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	raw, err := lookup.Dial(ctx, new(net.Dialer), addr)
	if err != nil {
		return "", lcfs.E("connect", lcfs.Unavailable, err)
	}
	defer raw.Close()
	conn := tls.Client(raw, &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: []string{"h2"},
		InsecureSkipVerify: true}) //nolint:gosec // nothing is sent
	if err := conn.HandshakeContext(ctx); err == nil {
		if uris := conn.ConnectionState().PeerCertificates[0].URIs; len(uris) == 1 {
			return uris[0].Host, nil
		}
	}
	if ctx.Err() != nil {
		return "", lcfs.Errorf("connect", lcfs.KindOf(ctx.Err()), "%s does not answer", addr).
			WithRemedy("see its log, or start it again")
	}
	return "", lcfs.Errorf("connect", lcfs.Unavailable, "%s is no master", addr).
		WithRemedy("correct the address; masters usually have the port 9400")
}
