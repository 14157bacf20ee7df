package lookup

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"
)

const (
	grace    = 100 * time.Millisecond // for a fresh answer, if the name has an old one
	slow     = time.Second
	patience = 20 * time.Second // of Await: enough for two dead name servers, or a search domain
	longest  = time.Minute
	maxNames = 4096
)

// cache has the last addresses of names.
type cache struct {
	resolve func(ctx context.Context, network, host string) ([]netip.Addr, error)

	mu    sync.Mutex
	names map[string]entry // guarded by mu
}

type entry struct {
	addrs []netip.Addr  // of the last lookup that has succeeded
	err   error         // of the last lookup
	took  time.Duration // the last lookup
	began time.Time     // the lookup under way
	done  chan struct{} // closed when that lookup ends; nil if there is none
}

var process = &cache{resolve: net.DefaultResolver.LookupNetIP, names: map[string]entry{}}

// Addrs returns the addresses of host, the best first. host may be an IP address.
func Addrs(ctx context.Context, host string) ([]netip.Addr, error) {
	return process.findAddrs(ctx, host)
}

// Await waits until the host of addr (HOST:PORT) has an address, or its lookup has failed. A
// command calls it before it starts the short clock of a connection.
func Await(ctx context.Context, addr string) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if host, _, _ := net.SplitHostPort(addr); host != "" {
		_, _ = Addrs(ctx, host) // the connection reports an error
	}
}

// Trouble describes the lookups of a name that are slow or fail.
type Trouble struct {
	What       string // such as "the lookup of a.example takes 5s"; "" if all is well
	HasAddress bool   // connections use the last address meanwhile
}

// FindTrouble describes this process's lookups of the host of addr (HOST:PORT). It does not wait.
func FindTrouble(addr string) Trouble {
	host, _, _ := net.SplitHostPort(addr)
	return process.findTrouble(host)
}

func (c *cache) findAddrs(ctx context.Context, host string) ([]netip.Addr, error) {
	if ip, err := netip.ParseAddr(host); err == nil {
		return []netip.Addr{ip}, nil
	}
	e := c.startLookup(host)
	var late <-chan time.Time
	if e.addrs != nil {
		late = time.After(time.Until(e.began.Add(grace)))
	}
	select {
	case <-e.done:
		e = c.get(host)
	case <-late:
	case <-ctx.Done():
	}
	switch {
	case e.addrs != nil:
		return e.addrs, nil
	case e.err != nil:
		return nil, e.err
	}
	return nil, &net.DNSError{Name: host, Err: "no name server has answered yet", IsTimeout: true, UnwrapErr: ctx.Err()}
}

func (c *cache) get(host string) entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.names[host]
}

// startLookup returns the entry of host, with a lookup under way.
func (c *cache) startLookup(host string) entry {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.names[host]
	if e.done != nil {
		return e
	}
	for other := range c.names {
		if len(c.names) < maxNames {
			break
		}
		delete(c.names, other)
	}
	e.began, e.done = time.Now(), make(chan struct{})
	c.names[host] = e
	go c.runLookup(host, e)
	return e
}

func (c *cache) runLookup(host string, e entry) {
	defer close(e.done)
	ctx, cancel := context.WithTimeout(context.Background(), longest)
	defer cancel()
	addrs, err := c.resolve(ctx, "ip", host)
	if err == nil {
		e.addrs = nil
		for _, ip := range addrs {
			e.addrs = append(e.addrs, ip.Unmap())
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.names[host] = entry{addrs: e.addrs, err: err, took: time.Since(e.began)}
}

func (c *cache) findTrouble(host string) Trouble {
	e := c.get(host)
	t := Trouble{HasAddress: e.addrs != nil}
	took := e.took
	if e.done != nil {
		took = max(took, time.Since(e.began))
	}
	switch dns, isDNS := errors.AsType[*net.DNSError](e.err); {
	case isDNS && dns.IsNotFound:
		t.What = fmt.Sprintf("the lookup of %s finds no address", host)
	case e.err != nil:
		t.What = fmt.Sprintf("the lookup of %s fails", host)
	case took >= slow:
		t.What = fmt.Sprintf("the lookup of %s takes %v", host, took.Round(time.Second))
	default:
		return t
	}
	c.startLookup(host) // the trouble may be over, although no connection has needed the name
	return t
}
