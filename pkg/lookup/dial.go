package lookup

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"time"
)

// headStart is the time that one address of a name has before the next one is tried, too (RFC
// 8305).
const headStart = 250 * time.Millisecond

// Dial connects to HOST:PORT over TCP.
func Dial(ctx context.Context, d *net.Dialer, addr string) (net.Conn, error) {
	host, port, _ := net.SplitHostPort(addr)
	if _, err := netip.ParseAddr(host); err == nil || host == "" {
		return d.DialContext(ctx, "tcp", addr)
	}
	ips, err := Addrs(ctx, host)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: err}
	}
	return dialFirst(ctx, ips, func(ctx context.Context, ip netip.Addr) (net.Conn, error) {
		return d.DialContext(ctx, "tcp", net.JoinHostPort(ip.String(), port))
	})
}

// dialFirst returns the first connection to one of ips, or the first error.
func dialFirst(ctx context.Context, ips []netip.Addr,
	dial func(context.Context, netip.Addr) (net.Conn, error)) (won net.Conn, first error) {
	type result struct {
		conn net.Conn
		err  error
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan result)
	for running := 0; running+len(ips) > 0; {
		var next <-chan time.Time
		if len(ips) > 0 {
			go func(ip netip.Addr) {
				conn, err := dial(ctx, ip)
				results <- result{conn, err}
			}(ips[0])
			ips, running, next = ips[1:], running+1, time.After(headStart)
		}
		select {
		case <-next:
		case r := <-results:
			running--
			switch {
			case r.err != nil:
				first = cmp.Or(first, r.err)
			case won == nil:
				won, ips = r.conn, nil
				cancel()
			default:
				r.conn.Close()
			}
		}
	}
	if won != nil {
		return won, nil
	}
	return nil, first
}
