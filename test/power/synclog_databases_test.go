package power

import (
	"fmt"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"
	"time"
)

// TestSyncLogDatabases cuts the power under SQLite and PostgreSQL on a local volume, and again in
// some replays. The databases have all confirmed transactions, and pass their own checks.
func TestSyncLogDatabases(t *testing.T) {
	cutVolumes(t, 3, func(r *logRig) syncedLoad {
		r.leastChanges = 200
		return newDatabases(r)
	})
}

// databases is the syncedLoad of three databases of SQLite, and one PostgreSQL server.
type databases struct {
	r         *logRig
	dir       string
	server    *postgres
	clients   []*sqlClient
	exist     bool
	isStopped atomic.Bool // the clients end after their next transaction
}

func newDatabases(r *logRig) *databases {
	return &databases{r: r, dir: filepath.Join(r.mount, "databases"), server: newPostgres(r.T), clients: []*sqlClient{
		{name: "sqlite_wal", journal: "wal"},
		{name: "sqlite_persist", journal: "persist"},
		// The journal's removal commits. With synchronous=full, only the next transaction syncs it.
		{name: "sqlite_delete", journal: "delete", mayLose: 1},
		{name: "postgres_1"}, {name: "postgres_2"},
	}}
}

func (d *databases) String() string {
	text := "transactions:"
	for _, c := range d.clients {
		text += fmt.Sprintf(" %s %d", c.name, c.found+len(c.confirmedAt))
	}
	return text
}

func (d *databases) kill() { d.server.kill() } // the shells end at their first error

func (d *databases) create() error {
	data := filepath.Join(d.dir, "postgres")
	if err := os.Mkdir(d.dir, 0o755); err != nil {
		return err
	}
	if err := d.server.create(data); err != nil {
		return err
	}
	if err := d.server.start(data); err != nil {
		return err
	}
	for _, c := range d.clients {
		if err := c.create(c.shell(d.dir, d.server)); err != nil {
			return err
		}
	}
	if err := d.server.checkPages(); err != nil { // installs the extension for that
		return err
	}
	_, err := runProgram(d.r.command("sync", d.dir))
	return err
}

// check leaves the server running. The transactions that it finds count as confirmed.
func (d *databases) check() error {
	if !d.exist {
		d.exist = true
		return d.create()
	}
	newest, err := d.audit(d.dir, d.server, time.Now())
	for i, n := range newest {
		d.clients[i].found, d.clients[i].confirmedAt = n, nil
	}
	return err
}

// audit starts the databases in dir, which has their state at a moment. It returns the newest
// transaction of each client.
func (d *databases) audit(dir string, server *postgres, moment time.Time, settings ...string) ([]int, error) {
	if err := server.start(filepath.Join(dir, "postgres"), settings...); err != nil {
		return nil, err
	}
	var newest []int
	for _, c := range d.clients {
		n, err := c.audit(c.shell(dir, server), moment)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", c.name, err)
		}
		newest = append(newest, n)
	}
	return newest, server.checkPages()
}

func (d *databases) start() (ended chan error) {
	d.isStopped.Store(false)
	ended = make(chan error, len(d.clients))
	for _, c := range d.clients {
		go func() { ended <- c.run(c.shell(d.dir, d.server), &d.isStopped) }()
	}
	return ended
}
