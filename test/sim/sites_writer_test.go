package sim

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// siteWriter writes and syncs one new file after another, until its mount is killed. It goes on
// after an error, because a take-over ends all sessions.
type siteWriter struct {
	*mount
	isSlow atomic.Bool // saves processor time after the fire

	mu     sync.Mutex
	synced []syncedFile // guarded by mu
}

type syncedFile struct {
	name    string
	content []byte
	at      time.Time // when fsync returned
}

func (s *sites) startWriter(ip string) *siteWriter {
	m, err := s.mountAt(ip)
	must(s.T, err)
	must(s.T, m.Mkdir(ip))
	w, rnd := &siteWriter{mount: m}, rand.New(rand.NewPCG(s.rnd.Uint64(), 0))
	s.zombies.Go(func() {
		pause := 400 * time.Millisecond
		for i := 0; sleepUnlessDone(m.ctx, time.Duration(rnd.Int64N(int64(pause)))); i++ {
			name, size := fmt.Sprint(ip, "/", i), 8<<10
			if w.isSlow.Load() {
				pause = 4 * time.Second
			} else if rnd.IntN(8) == 0 {
				size = 600 << 10 // too large for the masters' redo
			}
			w.writeFile(name, bytes.Repeat([]byte(name), 1+rnd.IntN(size/len(name))))
		}
	})
	s.awaitWrite(w)
	return w
}

func (w *siteWriter) writeFile(name string, content []byte) {
	f, err := w.Open(name, true)
	if err != nil {
		return
	}
	defer f.Close()
	if _, err := f.WriteAt(content, 0); err != nil || f.Sync() != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.synced = append(w.synced, syncedFile{name, content, time.Now()})
}

// listSynced returns the files whose fsync has returned since a time.
func (w *siteWriter) listSynced(since time.Time) []syncedFile {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(w.synced), func(f syncedFile) bool { return f.at.Before(since) })
}

// awaitWrite waits until a writer has synced a further file.
func (s *sites) awaitWrite(w *siteWriter) {
	s.Helper()
	for began := time.Now(); len(w.listSynced(began)) == 0; time.Sleep(100 * time.Millisecond) {
		if time.Since(began) > patience {
			s.Fatalf("mount %s has synced no file for %v", w.ip, patience)
		}
	}
	s.addToTrace("mount %s has synced a file", w.ip)
}

// checkFiles reads all files at the successor, through a new mount. The successor may lack only the
// synced files of the fire's last second, and those of the main site's mount before it has moved.
func (s *sites) checkFiles(moved time.Time) {
	s.Helper()
	var wanted []syncedFile
	countsFrom := map[*siteWriter]time.Time{s.burnt: moved, s.office: moved, s.home: s.fire.Add(time.Second)}
	for w, resumed := range countsFrom {
		wanted = append(wanted, slices.DeleteFunc(w.listSynced(s.began), func(f syncedFile) bool {
			return s.fire.Sub(f.at) < time.Second && f.at.Before(resumed)
		})...)
	}
	m, err := s.mountAt(readerIP)
	must(s.T, err)
	found, err := m.Look("")
	must(s.T, errors.Join(err, m.volume.Close(bg)))
	for _, f := range wanted {
		if !bytes.Equal(found[f.name], f.content) {
			s.Fatalf("%s was synced with %d bytes, %v after the fire; the successor has %d other bytes",
				f.name, len(f.content), f.at.Sub(s.fire), len(found[f.name]))
		}
	}
	s.addToTrace("the successor has all %d synced files", len(wanted))
}
