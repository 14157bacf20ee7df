package ageing

import (
	"context"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"time"
)

const (
	// noteEvery is less than erase-after, so the test sees the last length of each chunk.
	noteEvery = 15 * time.Second
	// upkeepPatience covers some rounds of upkeep, erase-after and the trash.
	upkeepPatience = 5 * time.Minute
)

// usage sums up files.
type usage struct{ files, bytes int64 } // bytes on disk

// walkFiles visits the regular files below dir. It skips those that vanish meanwhile.
func walkFiles(dir string, visit func(fs.FileInfo)) {
	entries, _ := os.ReadDir(dir) // a missing directory has no files
	for _, e := range entries {
		if e.IsDir() {
			walkFiles(filepath.Join(dir, e.Name()), visit)
		} else if info, err := e.Info(); err == nil {
			visit(info)
		}
	}
}

func (u *usage) add(info fs.FileInfo) {
	u.files++
	u.bytes += info.Sys().(*syscall.Stat_t).Blocks * 512
}

// disk is the directory of a chunkserver.
type disk struct {
	dir     string
	lengths map[string]int64 // of all chunk files that it has ever had
}

func newDisk(dir string) *disk { return &disk{dir: dir, lengths: map[string]int64{}} }

// measure sums up the files of all replicas, also of the erased ones that still take space.
func (d *disk) measure() (u usage) {
	for _, folder := range []string{"chunks", "tmp", "trash", "quarantine"} {
		walkFiles(filepath.Join(d.dir, folder), u.add)
	}
	return u
}

// listChunks returns the lengths of the chunk files, by name.
func (d *disk) listChunks() map[string]int64 {
	lengths := map[string]int64{}
	walkFiles(filepath.Join(d.dir, "chunks"), func(info fs.FileInfo) {
		if filepath.Ext(info.Name()) == ".chunk" {
			lengths[info.Name()] = info.Size()
		}
	})
	return lengths
}

func (c *cluster) noteChunks() {
	for _, d := range c.disks {
		for name, length := range d.listChunks() {
			d.lengths[name] = max(d.lengths[name], length)
		}
	}
}

// measureDisks returns the most files and the most bytes that any chunkserver has.
func (c *cluster) measureDisks() (most usage) {
	for _, d := range c.disks {
		u := d.measure()
		most = usage{max(most.files, u.files), max(most.bytes, u.bytes)}
	}
	return most
}

// countWritten returns the most bytes that any chunkserver has ever got. It is exact if the test
// lets time pass only with rest and awaitUpkeep.
func (c *cluster) countWritten() (most int64) {
	c.noteChunks()
	for _, d := range c.disks {
		var sum int64
		for _, length := range d.lengths {
			sum += length
		}
		most = max(most, sum)
	}
	return most
}

// rest lets time pass.
func (c *cluster) rest(d time.Duration) {
	for ; d > 0; d -= noteEvery {
		time.Sleep(min(d, noteEvery))
		c.noteChunks()
	}
}

// awaitUpkeep rests until isDone, or for upkeepPatience. The caller checks the result.
func (c *cluster) awaitUpkeep(isDone func() bool) {
	for began := time.Now(); !isDone() && time.Since(began) < upkeepPatience; {
		c.rest(noteEvery)
	}
}

var readCount = regexp.MustCompile(`(?m)^lcfs_chunkserver_disk_operation_seconds_count\{.*operation="read"\} (\d+)$`)

// countReads returns the reads that all chunkservers have served. A local volume has no metrics.
func (c *cluster) countReads() (sum int) {
	network := c.networkAt("10.0.3.2")
	web := http.Client{Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(ctx context.Context, kind, addr string) (net.Conn, error) {
			return network.DialService(ctx, kind, addr)
		}}}
	for i := range c.servers {
		reply, err := web.Get("http://" + serverIP(i) + metricsPort + "/metrics")
		c.must(err)
		text, err := io.ReadAll(reply.Body)
		reply.Body.Close()
		c.must(err)
		for _, match := range readCount.FindAllSubmatch(text, -1) {
			n, err := strconv.Atoi(string(match[1]))
			c.must(err)
			sum += n
		}
	}
	return sum
}

func toMiB(bytes int64) float64 { return float64(bytes) / mib }
