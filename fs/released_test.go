package fs

import (
	"context"
	"fmt"
	iofs "io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/chunkserver"
	"lcfs/embedded"
	"lcfs/internal/synclog"
	"lcfs/master"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// firstCluster is the stored cluster of 0.5. It lacks recent snapshots and the identities of disks.
const firstCluster = "testdata/cluster-438f834d.tar.zst"

// unpackRelease unpacks a store into a new directory, and returns the day after its date.
func unpackRelease(t *testing.T, archive string) (dir string, dayAfter time.Time) {
	dir = t.TempDir()
	unpackArchive(t, archive, dir)
	text, err := os.ReadFile(filepath.Join(dir, "time"))
	must(t, err)
	stored, err := time.Parse(time.RFC3339, strings.TrimSpace(string(text)))
	must(t, err)
	return dir, stored.Add(24 * time.Hour)
}

// TestReleasedClusters starts the master, the chunkserver and the mount that a release has left
// behind; test/cluster/store-release.sh has their history. The clock begins on the day after, so
// their certificates never expire.
func TestReleasedClusters(t *testing.T) {
	archives, _ := filepath.Glob("testdata/cluster-*.tar.zst") // the pattern is well-formed
	if len(archives) == 0 {
		t.Fatal("no cluster is stored")
	}
	for _, archive := range archives {
		t.Run(filepath.Base(archive), func(t *testing.T) {
			dir, dayAfter := unpackRelease(t, archive)
			for _, disk := range []string{"disk", "fast"} {
				if chunks, _ := filepath.Glob(filepath.Join(dir, disk, "chunks/*/*.chunk")); len(chunks) == 0 {
					t.Errorf("the directory %s has no chunk", disk)
				}
			}
			if archive == firstCluster {
				memnet.RunAt(t, dayAfter, func(t *testing.T) { testReleasedCluster(t, dir, func(*Root) {}) })
				return
			}
			ids := readDiskIDs(t, dir)
			must(t, os.Remove(filepath.Join(dir, "disk", "identity.pem"))) // the fast disk has a copy
			memnet.RunAt(t, dayAfter, func(t *testing.T) {
				testReleasedCluster(t, dir, func(root *Root) { checkReleasedSnapshots(t, root) })
			})
			if now := readDiskIDs(t, dir); now != ids || ids[0] == ids[1] {
				t.Errorf("the disks had the ids %q, and have %q", ids, now)
			}
		})
	}
}

func readDiskIDs(t *testing.T, dir string) (ids [2]string) {
	for i, disk := range []string{"disk", "fast"} {
		id, err := os.ReadFile(filepath.Join(dir, disk, "disk-id"))
		must(t, err)
		ids[i] = string(id)
	}
	return ids
}

// checkReleasedSnapshots reads the files that only recent snapshots and that of a clean-up keep.
func checkReleasedSnapshots(t *testing.T, root *Root) {
	t.Helper()
	for pattern, want := range map[string][]string{
		".snapshots/.recent-*/minute":         {"first\n", "second\n"},
		".snapshots/clean-up-*/aside.until-*": {"aside\n"},
	} {
		names, err := iofs.Glob(root.FS(), pattern)
		must(t, err)
		var got []string
		for _, name := range names {
			text, err := root.ReadFile(name)
			must(t, err)
			got = append(got, string(text))
		}
		if got = slices.Compact(got); !slices.Equal(got, want) {
			t.Errorf("%s has %q, want %q", pattern, got, want)
		}
	}
}

// TestReleasedSyncLogs opens a local volume that a release has left behind in a crash. Its last
// writes are only in the sync log: a second run drops the log, and must find the older bytes.
func TestReleasedSyncLogs(t *testing.T) {
	archives, _ := filepath.Glob("testdata/local-*.tar.zst") // the pattern is well-formed
	if len(archives) == 0 {
		t.Fatal("no local volume is stored")
	}
	table := formatLines("%d\n", 1000)
	for _, archive := range archives {
		t.Run(filepath.Base(archive), func(t *testing.T) {
			dir, dayAfter := unpackRelease(t, archive)
			memnet.RunAt(t, dayAfter, func(t *testing.T) {
				for range 2 { // the second start has no log to replay
					checkLocalFiles(t, dir, "AABBBB"+table[6:], formatLines(logLine, 400))
				}
			})

			dir, _ = unpackRelease(t, archive)
			must(t, os.Remove(filepath.Join(dir, "data", "master", synclog.File)))
			must(t, os.WriteFile(filepath.Join(dir, "data", "master", synclog.AcceptFile), nil, 0o600))
			memnet.RunAt(t, dayAfter, func(t *testing.T) { checkLocalFiles(t, dir, table, formatLines(logLine, 100)) })
		})
	}
}

// checkLocalFiles starts the local volume in dir, compares its two files, and stops it.
func checkLocalFiles(t *testing.T, dir, table, journal string) {
	t.Helper()
	log := slog.New(slog.DiscardHandler)
	cluster, err := embedded.Start(bg, embedded.Config{Dir: filepath.Join(dir, "data"), Log: log, Network: memnet.Of(t)})
	must(t, err)
	defer func() { must(t, cluster.Stop()) }()
	v, err := OpenKeyDir(bg, filepath.Join(dir, "keys"), Config{Masters: []string{cluster.Addr()},
		Network: cluster.Network(), SyncLog: cluster.SyncLog(), Log: log, Remains: t.TempDir()})
	must(t, err)
	defer func() { must(t, v.Close(bg)) }()
	for name, want := range map[string]string{"table": table, "logs/journal": journal} {
		if got, err := v.Root(bg).ReadFile(name); err != nil || string(got) != want {
			t.Errorf("%s has %d bytes from %.8q on, want %d from %.8q on: %v", name, len(got), got, len(want), want, err)
		}
	}
}

func testReleasedCluster(t *testing.T, dir string, checkMore func(*Root)) {
	cfg, keyDir := startReleasedServers(t, dir), filepath.Join(dir, "keys")
	countUnsent := func() int {
		files, err := ListUnsent(filepath.Join(keyDir, "unsent"))
		must(t, err)
		return len(files)
	}
	if n := countUnsent(); n != 1 {
		t.Fatalf("the mount has left %d files of unsent changes, want 1", n)
	}
	useVolume := func(use func(v *Volume)) {
		v, err := OpenKeyDir(bg, keyDir, cfg)
		must(t, err)
		defer func() { must(t, v.Close(bg)) }()
		use(v)
	}
	useVolume(func(v *Volume) {
		harness.Await(t, "the unsent changes to be saved", func() bool { return countUnsent() == 0 })
		must(t, v.Root(bg).WriteFile("logs/later", []byte(formatLines(logLine, 4000)), 0o644))
	})
	useVolume(func(v *Volume) { // has no file in its cache
		checkReleasedFiles(t, v.Root(bg))
		checkReleasedCompression(t, v)
		checkMore(v.Root(bg))
	})
}

func checkReleasedCompression(t *testing.T, v *Volume) {
	t.Helper()
	if k := v.Keyring(); k.Bytes()[len("LCFSKEYR")] != 2 || len(k.CompressionRules()) != 1 {
		t.Errorf("the keyring begins with %q, and has the rules %v", k.Bytes()[:9], k.CompressionRules())
	}
	for _, name := range []string{"logs/slow", "logs/fast", "logs/later"} {
		s, err := v.Safety(bg, name)
		must(t, err)
		if s.Saved < s.Bytes/2 || s.Spare < 0 {
			t.Errorf("%s is not compressed, or lacks a replica: %+v", name, s)
		}
	}
}

const logLine = "line %d of a log that shrinks well\n"

// formatLines returns a line for each number from 1 to last.
func formatLines(format string, last int) string {
	var text strings.Builder
	for i := 1; i <= last; i++ {
		fmt.Fprintf(&text, format, i)
	}
	return text.String()
}

func checkReleasedFiles(t *testing.T, root *Root) {
	t.Helper()
	saved, err := iofs.Glob(root.FS(), "lost+found/*")
	if err != nil || len(saved) != 1 {
		t.Fatalf("lost+found has %q, want one directory: %v", saved, err)
	}
	for name, want := range map[string]string{
		"link":                        formatLines("%d\n", 2000),
		"draft":                       formatLines("%d\n", 1000),
		"new":                         "after\n",
		"logs/slow":                   "LINE" + formatLines(logLine, 5000)[4:],
		"logs/fast":                   formatLines(logLine, 6000),
		"logs/later":                  formatLines(logLine, 4000),
		".snapshots/before/deleted":   formatLines("%d\n", 1000),
		".snapshots/before/logs/slow": formatLines(logLine, 5000),
		saved[0] + "/draft":           formatLines("%d\n", 1500),
		saved[0] + "/logs/unsent":     formatLines("%d\n", 700),
	} {
		if got, err := root.ReadFile(name); err != nil || string(got) != want {
			t.Errorf("%s has %d bytes, which are not the %d written ones: %v", name, len(got), len(want), err)
		}
	}
	if undone, err := root.ReadFile(saved[0] + "/undone.txt"); !strings.Contains(string(undone), "renamed") {
		t.Errorf("undone.txt lacks the new name of a file: %q, %v", undone, err)
	}
}

// startReleasedServers runs the servers in dir until the test ends, and returns the way to them.
func startReleasedServers(t *testing.T, dir string) Config {
	log, network := slog.New(slog.DiscardHandler), memnet.Of(t)
	m := master.Default()
	m.Dir, m.Log, m.Network = filepath.Join(dir, "master"), log, network
	m.Listen, m.Gossip, m.HTTP = "127.0.0.1:9400", "", ""
	startServer(t, func(ctx context.Context, ready func()) error {
		return master.Run(ctx, m, func(*master.Master) { ready() })
	})
	c := chunkserver.Default()
	c.Disks, c.Log, c.Network = []string{filepath.Join(dir, "disk"), filepath.Join(dir, "fast")}, log, network
	c.FastDisks, c.Listen, c.Gossip, c.HTTP = c.Disks[1:], "127.0.0.1:9410", "", ""
	startServer(t, func(ctx context.Context, ready func()) error {
		return chunkserver.Run(ctx, c, func(*chunkserver.Server) { ready() })
	})
	return Config{Network: network, Log: log, Remains: t.TempDir()}
}

// startServer calls run in the background until the test ends, and waits until the server is ready.
func startServer(t *testing.T, run func(ctx context.Context, ready func()) error) {
	t.Helper()
	ctx, stop := context.WithCancel(bg)
	ready, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		ended <- run(ctx, func() { close(ready) })
		close(ended)
	}()
	t.Cleanup(func() { stop(); must(t, <-ended) })
	select {
	case <-ready:
	case err := <-ended:
		t.Fatalf("a server has ended at its start: %v", err)
	case <-time.After(harness.Patience):
		t.Fatal("a server does not get ready")
	}
}
