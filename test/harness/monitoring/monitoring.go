package monitoring

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

var (
	metric     = regexp.MustCompile(`\blcfs_[a-z_]+[a-z]\b`)
	described  = regexp.MustCompile(`fqName: "([^"]+)"`)
	histograms = regexp.MustCompile(`_(bucket|sum|count)$`)
)

// first are the metrics of the first releases, which old dashboards go on showing.
var first = strings.Fields(`
lcfs_master_command_seconds lcfs_master_get_seconds lcfs_master_inodes lcfs_master_leader lcfs_master_leases
lcfs_master_live_bytes lcfs_master_oldest_unsettled_seconds lcfs_master_orphans lcfs_master_recalled_leases
lcfs_master_redo_bytes lcfs_master_sessions lcfs_master_snapshot_bytes lcfs_master_snapshots lcfs_master_unsettled
lcfs_chunkserver_appended_bytes_total lcfs_chunkserver_bad_leaves_total lcfs_chunkserver_checked_bytes_total
lcfs_chunkserver_chunks lcfs_chunkserver_connections lcfs_chunkserver_damaged_chunks lcfs_chunkserver_failed_disks
lcfs_chunkserver_fetched_leaves_total lcfs_chunkserver_free_bytes lcfs_chunkserver_read_bytes_total
lcfs_chunkserver_syncs_total`)

// Check fails the test if the collector lacks a metric that the alert rules, the Grafana dashboard
// or the docs name, or that the first releases had. It checks only metrics with one of the
// prefixes. root is the module's directory.
func Check(t *testing.T, root string, there prometheus.Collector, prefixes ...string) {
	t.Helper()
	ch, known := make(chan *prometheus.Desc), map[string]bool{}
	go func() {
		defer close(ch)
		there.Describe(ch)
	}()
	for d := range ch {
		known[described.FindStringSubmatch(d.String())[1]] = true
	}
	files, err := filepath.Glob(filepath.Join(root, "deploy/monitoring/*"))
	if err != nil || len(files) == 0 {
		t.Fatalf("no files in deploy/monitoring: %v", err)
	}
	for _, name := range first {
		if strings.HasPrefix(name, prefixes[0]) && !known[name] {
			t.Errorf("%s of the first releases has gone", name)
		}
	}
	found := 0
	for _, dir := range []string{"docs", "docs/*"} {
		pages, err := filepath.Glob(filepath.Join(root, dir, "*.md"))
		if err != nil || len(pages) == 0 {
			t.Fatalf("no pages in %s: %v", dir, err)
		}
		files = append(files, pages...)
	}
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range metric.FindAllString(string(text), -1) {
			for _, prefix := range prefixes {
				if !strings.HasPrefix(name, prefix) {
					continue
				}
				found++
				if !known[name] && !known[histograms.ReplaceAllString(name, "")] {
					t.Errorf("%s names %s, which is not there", file, name)
				}
			}
		}
	}
	if found == 0 {
		t.Errorf("nothing names a metric of %q", prefixes)
	}
}
