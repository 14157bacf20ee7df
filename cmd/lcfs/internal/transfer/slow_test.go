package transfer

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"lcfs/test/harness/memnet"
	"lcfs/test/harness/volume"
)

// TestPutOverSlowLine lets a colleague list the directory while a laptop puts files into it.
func TestPutOverSlowLine(t *testing.T) { run(t, testPutOverSlowLine) }

func testPutOverSlowLine(r *rig) {
	const laptop, rate, files, size = "127.0.0.2", 2e6, 4, 3 << 20
	for i := range files {
		r.write(r.local, tree{fmt.Sprint("photos/", i): strings.Repeat("x", size)})
	}
	r.must(r.root.Mkdir("photos", 0o755))
	links, cfg := memnet.Links(r.T), r.cfg
	links.LimitRate(laptop, rate)
	links.Delay(laptop, 10*time.Millisecond)
	cfg.Network = links.NewHost(laptop).Network()
	v, options := volume.Open(r.T, cfg), r.options()
	began, done := time.Now(), make(chan error, 1)
	var took time.Duration
	go func() {
		err := Put(bg, bg, v, []string{r.dir + "/photos"}, "photos", options)
		took = time.Since(began)
		done <- err
	}()
	for time.Sleep(time.Second); len(done) == 0; time.Sleep(3 * time.Second) {
		asked := time.Now()
		if sent, most := r.counts.Sent(), asked.Sub(began).Seconds()*rate/8; float64(sent) > most {
			r.Errorf("the progress shows %d bytes, but the line has sent at most %.0f", sent, most)
		}
		_, err := readDir(r.root, "photos", 0)
		if waited := time.Since(asked); err != nil || waited > 10*time.Second {
			r.Errorf("the colleague waits %v: %v", waited, err)
		}
	}
	r.must(<-done)
	r.wantCounts(files, 0)
	if share := files * size * 8 / rate / took.Seconds(); share < 0.9 || r.counts.Sent() != files*size {
		r.Errorf("the put fills %.2f of its line, and its progress ends at %d bytes", share, r.counts.Sent())
	}
}
