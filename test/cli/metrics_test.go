package cli

import (
	"io"
	"net/http"
	"regexp"
	"testing"
	"time"

	"lcfs/test/cluster"
)

// TestMountMetrics has two mounts of one process show what programs do there, and their takeover.
func TestMountMetrics(t *testing.T) {
	h := newHome(t)
	addr := cluster.FreeAddress()
	for _, name := range []string{"first", "second"} { // as the configuration file has it for both
		h.mount(t, name, "--metrics", addr)
		h.write(t, name+"/"+name, "content")
	}
	shown := func() (text string) {
		r, err := http.Get("http://" + addr + "/metrics")
		must(t, err)
		defer r.Body.Close()
		b, err := io.ReadAll(r.Body)
		must(t, err)
		return string(b)
	}
	await := func(lines ...string) {
		for _, want := range lines {
			line, began := regexp.MustCompile(`(?m)^`+want+`$`), time.Now()
			for !line.MatchString(shown()) { // what was answered is counted a moment later
				if time.Since(began) > time.Minute {
					t.Fatalf("no line is %s in\n%s", want, shown())
				}
				time.Sleep(10 * time.Millisecond)
			}
		}
	}
	await(`lcfs_mount_written_bytes_total 14`, `lcfs_mount_connected 1`, `lcfs_mount_takeovers_total 0`,
		`lcfs_mount_operation_seconds_count{operation="create"} 2`, `lcfs_build_info{version="[^"]+"} 1`)
	h.run(t, "mount", "--replace", "@/first")
	await(`lcfs_mount_takeovers_total 1`, `lcfs_mount_last_takeover_crashed 0`,
		`lcfs_mount_last_takeover_timestamp_seconds [1-9].*`)
}
