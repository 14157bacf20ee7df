package page

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
)

// describeLargeCluster returns now.json for 300 machines in the middle of an upgrade. The last one
// is down. The first mount has no traffic, as with a leader of 0.3.
func describeLargeCluster(now time.Time) map[string]any {
	s := status.New()
	s.Health, s.Chunks.Wanted = status.Degraded, 3
	s.Reasons = []status.Reason{{Health: s.Health, What: "machine node-300 is down", Remedy: "start the machine"}}
	s.Masters = []status.Master{{ID: "master-1", Leader: true, Alive: true}}
	s.Mounts = []status.Mount{{Host: strings.Repeat("h", 64), MountPoint: strings.Repeat("/long", 40), State: "live"},
		{Host: "slow", MountPoint: "/mnt", State: "live", Traffic: &status.Traffic{LeaseWait: 0.4},
			Rivals: []status.Rival{{Place: "<i>finder:/mnt"}}}}
	s.Backups.Automatic = &status.Backup{Time: now.Add(-3 * time.Hour)}
	s.Backups.Manual = &status.Backup{Time: now.Add(-72 * time.Hour)}
	s.Upgrade = &status.Upgrade{Version: "0.5", Restarts: []status.Restart{
		{Host: "node-200", Names: []string{"chunkserver-200"}, Command: "systemctl restart lcfs-chunkserver"}}}
	var machines []any
	for n := 1; n <= 300; n++ {
		id := lcfs.ServerID(fmt.Sprint("chunkserver-", n))
		s.Chunkservers = append(s.Chunkservers,
			status.Chunkserver{ID: id, State: status.Alive, Build: status.Build{NeedsRestart: n == 200}})
		machines = append(machines, map[string]any{"name": fmt.Sprint("node-", n), "down": n == 300, "servers": []any{id}})
	}
	none := []any{}
	return map[string]any{"master": "master-1", "time": now, "status": s, "machines": machines, "mounts": 2,
		"projects": 0, "key_count": 0, "events": none, "snapshots": none, "schedule": none, "keys": none, "settings": none}
}

// TestLargeCluster shows made-up answers on a phone: 300 machines, and the history of a day.
func TestLargeCluster(t *testing.T) {
	program, now := findChromium(t), time.Date(2020, 1, 1, 12, 0, 0, 0, time.UTC)
	var day [][7]int64
	for ago := int64(1440); ago >= 0; ago -= 5 { // one minute in five reads 30 MiB/s; the others are idle
		day = append(day, [7]int64{now.Unix() - 60*ago, 60 * 30 << 20, 0, 50e3, 4e6, 600, 3 << 40})
	}
	mux := http.NewServeMux()
	mux.Handle("/", http.FileServer(http.Dir("../../master/internal/dashboard/web")))
	for path, answer := range map[string]any{"/now.json": describeLargeCluster(now), "/day.json": day} {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(answer) })
	}
	server := httptest.NewServer(mux)
	t.Cleanup(server.Close)
	b := openInBrowser(t, program, server.URL)
	b.shows("#machine-count", "1 down · 299 up")
	b.shows("#machines li", "node-300\ndown")
	b.shows("#machines li:nth-child(2)", "needs a restart")
	b.shows("#upgrade", "node-200 (chunkserver-200): systemctl restart lcfs-chunkserver")
	b.shows("#facts", "3h ago\nautomatic · manual: 3d ago")
	b.shows("#mounts", "not known")
	b.shows("#mounts .warn", "programs wait 400 ms a second for leases; this mount competes with <i>finder:/mnt")
	b.shows("figure .legend", "read 6 MiB/s")
	b.shows("figure:nth-child(3) .plot", "10 µs\n100 µs\n1 ms\n10 ms")

	err := b.call("Emulation.setDeviceMetricsOverride",
		map[string]any{"width": 360, "height": 640, "deviceScaleFactor": 1, "mobile": true}, nil)
	if err == nil {
		_, err = b.evaluate(`["#more-machines", "#range input"].map(e => document.querySelector(e).click())`)
	}
	if err != nil {
		t.Fatal(err)
	}
	b.shows("#machines li:last-child", "node-299")
	b.shows("figure .plot", "0\n10 MiB/s\n20 MiB/s\n30 MiB/s")
	if width, err := b.evaluate("document.documentElement.scrollWidth"); err != nil || width != "360" {
		t.Errorf("the page is %s pixels wide, %v", width, err)
	}
}
