package cluster

import (
	"bufio"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"
)

// TestCached holds that a mount which works alone asks no server for what it knows: files are
// looked at and read again and again, for longer than the kernel keeps anything.
func TestCached(t *testing.T) {
	c := New(t, Config{Masters: 1, Chunkservers: 1, Replicas: 1, Mounts: 1})
	dir := filepath.Join(c.Mounts[0], "dir")
	must(t, os.Mkdir(dir, 0o755))
	for i := range 50 {
		must(t, os.WriteFile(filepath.Join(dir, fmt.Sprint("file", i)), make([]byte, 10_000), 0o644))
	}
	look := func() {
		list, err := os.ReadDir(dir)
		must(t, err)
		for _, e := range list {
			_, err := e.Info()
			must(t, err)
			b, err := os.ReadFile(filepath.Join(dir, e.Name()))
			must(t, err)
			if len(b) != 10_000 {
				t.Fatalf("%s has %d bytes", e.Name(), len(b))
			}
		}
	}
	look()
	c.MustRun(t, "sync", c.Mounts[0])
	Wait(t, "three seconds in which no server is asked", func() error { // a new mount gets its lease first
		before := c.asked(t)
		for end := time.Now().Add(3 * time.Second); time.Now().Before(end); {
			look()
		}
		if after := c.asked(t); before == 0 || after != before {
			return fmt.Errorf("%v requests and bytes read, after %v", after-before, before)
		}
		return nil
	})
}

var counted = regexp.MustCompile("^lcfs_(master_(get|command)_seconds_count|chunkserver_read_bytes_total)")

// asked sums what the servers have counted: requests to the master, and bytes read from the
// chunkserver.
func (c *Cluster) asked(t *testing.T) (sum float64) {
	t.Helper()
	s, err := c.Status()
	must(t, err)
	env, err := os.ReadFile(filepath.Join(c.Dir, "env"))
	must(t, err)
	_, master, _ := strings.Cut(string(env), "LCFS_MASTER=")
	master, _, _ = strings.Cut(master, "\n")
	for _, addr := range []string{master, s.Chunkservers[0].Addr} {
		host, port, err := net.SplitHostPort(addr)
		must(t, err)
		n, err := strconv.Atoi(port)
		must(t, err)
		// see scripts/cluster-up
		r, err := http.Get(fmt.Sprintf("http://%s/metrics", net.JoinHostPort(host, strconv.Itoa(n+2))))
		must(t, err)
		defer r.Body.Close()
		for lines := bufio.NewScanner(r.Body); lines.Scan(); {
			line := lines.Text()
			if at := strings.LastIndexByte(line, ' '); counted.MatchString(line) {
				v, err := strconv.ParseFloat(line[at+1:], 64)
				must(t, err)
				sum += v
			}
		}
	}
	return sum
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
