package footprint

import (
	"context"
	"crypto/tls"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wait"
)

const (
	// Limit is the most bytes in one account.
	Limit = 128 << 20
	// These cover buffers and goroutines, and also limit the descriptors of a certificate.
	connBytes = 256 << 10
	callBytes = 64 << 10

	watchEvery = 10 * time.Second
)

// Table has the accounts of all connected certificates. It is safe for concurrent use once its
// fields are set.
type Table struct {
	// PerCall is the most bytes that gRPC receives for one call before the handler takes them.
	PerCall int
	// HasKey reports whether a client is known to have a key of the volume. The table asks before
	// it closes a connection.
	HasKey func(client string) bool
	// ShutOut reports whether the cluster refuses a client.
	ShutOut func(client string) bool
	Log     *slog.Logger

	mu       sync.Mutex
	accounts map[accountOwner]*account // guarded by mu
}

type accountOwner struct {
	role lcfs.Role
	name string
}

type account struct {
	accountOwner
	conns  map[*Conn]struct{} // guarded by Table.mu
	bytes  atomic.Int64
	exempt atomic.Bool
}

// Conn is a connection that is charged to its certificate's account until it is closed. Exempt
// does nothing on a nil Conn, which stands for a peer in this process.
type Conn struct {
	net.Conn
	table   *Table
	account *account
	raw     net.Conn // below TLS

	mu      sync.Mutex
	use     memoryUse    // guarded by mu
	written frameScanner // guarded by mu
	charged int          // to the account; guarded by mu
	closed  bool
}

// memoryUse is the memory that a connection holds.
type memoryUse struct {
	calls  int
	unread int // bytes that were received, and that no handler has taken
	unsent int // bytes of answers that were given to gRPC, and not written
	held   int // in the messages that handlers work on
}

// Open charges a connection, whose handshake is complete, to its peer. Kinds: Unauthenticated;
// Limit, and then the connection is closed.
func (t *Table) Open(conn *tls.Conn) (*Conn, error) {
	role, name, err := pki.Peer(conn.ConnectionState())
	if err != nil {
		return nil, err
	}
	who := accountOwner{role, name}
	t.mu.Lock()
	a := t.accounts[who]
	if a == nil {
		if t.accounts == nil {
			t.accounts = map[accountOwner]*account{}
		}
		a = &account{accountOwner: who, conns: map[*Conn]struct{}{}}
		a.exempt.Store(role == lcfs.RoleMaster)
		t.accounts[who] = a
	}
	c := &Conn{Conn: conn, table: t, account: a, raw: conn.NetConn()}
	a.conns[c] = struct{}{}
	t.mu.Unlock()
	if err := c.updateUse(func(*memoryUse) {}); err != nil { // charges the connection itself
		return nil, err
	}
	return c, nil
}

// Watch calls EndExemptions now and then, until ctx ends.
func (t *Table) Watch(ctx context.Context) {
	tick := wait.LoopsOf(ctx).NewTicker(watchEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			t.EndExemptions()
		case <-ctx.Done():
			return
		}
	}
}

// EndExemptions closes the connections of exempt clients that have been shut out. Their next
// connections get a new account, with the limit.
func (t *Table) EndExemptions() {
	t.mu.Lock()
	all := slices.Collect(maps.Values(t.accounts))
	t.mu.Unlock()
	for _, a := range all {
		if a.role != lcfs.RoleClient || !a.exempt.Load() || !t.ShutOut(a.name) {
			continue
		}
		t.mu.Lock()
		conns := a.conns
		if t.accounts[a.accountOwner] == a {
			delete(t.accounts, a.accountOwner)
		}
		a.conns = nil
		t.mu.Unlock()
		for c := range conns {
			c.abort()
		}
	}
}

// Exempt lifts the limit of a peer that has shown a key of the volume.
func (c *Conn) Exempt() {
	if c != nil {
		c.account.exempt.Store(true)
	}
}

func (c *Conn) isLimited() bool { return c != nil && !c.account.exempt.Load() }

var errFull = lcfs.Errorf("serve peer", lcfs.Limit, "the master keeps %d MiB for this certificate already", Limit>>20)

// updateUse changes the connection's use, and charges the difference.
func (c *Conn) updateUse(change func(*memoryUse)) error {
	if !c.isLimited() {
		return nil
	}
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return errFull
	}
	u := &c.use
	change(u)
	u.unread, u.unsent = min(max(u.unread, 0), u.calls*c.table.PerCall), max(u.unsent, 0)
	more := connBytes + u.calls*callBytes + u.unread + u.unsent + u.held - c.charged
	c.charged += more
	total := c.account.bytes.Add(int64(more))
	c.mu.Unlock()
	if more <= 0 || total <= Limit {
		return nil
	}
	if a := c.account; a.role == lcfs.RoleClient && !c.table.ShutOut(a.name) && c.table.HasKey(a.name) {
		c.Exempt()
		return nil
	}
	c.table.Log.Warn("connection closed", "role", c.account.role, "name", c.account.name, "err", errFull)
	c.abort()
	return errFull
}

// abort closes the connection below TLS, which would first write to the peer and might block.
func (c *Conn) abort() {
	c.raw.Close()
	c.releaseCharges()
}

// releaseCharges returns all charges of the connection. It may be called again.
func (c *Conn) releaseCharges() {
	c.mu.Lock()
	c.closed = true
	c.account.bytes.Add(int64(-c.charged))
	c.charged = 0
	c.mu.Unlock()
	c.table.mu.Lock()
	defer c.table.mu.Unlock()
	a := c.account
	if delete(a.conns, c); len(a.conns) == 0 && c.table.accounts[a.accountOwner] == a {
		delete(c.table.accounts, a.accountOwner)
	}
}

func (c *Conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if full := c.updateUse(func(u *memoryUse) { u.unread += n }); full != nil {
		return 0, full
	}
	return n, err
}

func (c *Conn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	// This fails only on a closed connection.
	_ = c.updateUse(func(u *memoryUse) { u.unsent -= c.written.countDataBytes(b[:n]) })
	return n, err
}

// Close closes the connection and returns its charges.
func (c *Conn) Close() error {
	defer c.releaseCharges()
	return c.Conn.Close()
}
