package bucket

import (
	"bytes"
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"lcfs/internal/offsite"
	"lcfs/pkg/lcfs"
)

const (
	slowRate  = 200 << 10
	proxyTime = time.Minute
)

// farServer is a bucket behind a line, and behind a proxy that ends each request after proxyTime.
// Its user may not abort uploads.
type farServer struct {
	intercept func(w http.ResponseWriter, q *http.Request) bool // true: it has answered

	mu          sync.Mutex
	rate        int64 // bytes per second; 0: that of the test
	isPerStream bool  // each request has the whole rate
	line        *offsite.Limiter
	files       map[string][]byte
	uploads     map[string][]byte
	begun, cuts int
}

func (s *farServer) setRate(rate int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rate, s.line = rate, offsite.NewLimiter(rate)
}

// carry reports whether the line has moved all bytes in the proxy's time.
func (s *farServer) carry(q *http.Request, to io.Writer, from io.Reader) bool {
	s.mu.Lock()
	line := s.line
	if s.isPerStream {
		line = offsite.NewLimiter(s.rate)
	}
	s.mu.Unlock()
	for began := time.Now(); time.Since(began) < proxyTime; {
		if _, err := io.CopyN(to, line.Pace(q.Context(), from), 32<<10); err != nil {
			return err == io.EOF
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cuts++
	return false
}

func (s *farServer) serve(n int, w http.ResponseWriter, q *http.Request) {
	body := bytes.NewBuffer(make([]byte, 0, q.ContentLength+bytes.MinRead))
	if !s.carry(q, body, q.Body) {
		w.Header().Set("Connection", "close")
		w.WriteHeader(statusClientClosed)
		return
	}
	if s.intercept != nil && s.intercept(w, q) {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	name, id, sum := strings.TrimPrefix(q.URL.Path, "/team/"), q.URL.Query().Get("uploadId"), md5.Sum(body.Bytes())
	_, isKnown := s.uploads[id]
	switch {
	case q.Method == http.MethodDelete:
		refuse(403, "AccessDenied")(n, w, q)
	case q.Method == http.MethodPut && q.Header.Get("Content-Md5") != base64.StdEncoding.EncodeToString(sum[:]):
		refuse(400, "InvalidDigest")(n, w, q)
	case q.URL.Query().Has("uploads"):
		s.begun++
		s.uploads[fmt.Sprint(n)] = nil
		fmt.Fprintf(w, "<InitiateMultipartUploadResult><UploadId>%d</UploadId></InitiateMultipartUploadResult>", n)
	case id == "":
		s.files[name] = body.Bytes()
	case !isKnown:
		refuse(404, "NoSuchUpload")(n, w, q)
	case q.Method == http.MethodPut:
		s.uploads[id] = append(s.uploads[id], body.Bytes()...)
	default:
		s.files[name] = s.uploads[id]
		delete(s.uploads, id)
		io.WriteString(w, "<CompleteMultipartUploadResult><Bucket>team</Bucket></CompleteMultipartUploadResult>")
	}
}

func (s *farServer) run(t *testing.T, test func(*testing.T, *bucket)) {
	t.Parallel()
	s.files, s.uploads = map[string][]byte{}, map[string][]byte{}
	s.setRate(s.rate)
	withScript(t, s.serve, func(t *testing.T, b *bucket) {
		must(t, b.putText("first", "", time.Time{}))
		test(t, b)
	})
}

var content = strings.Repeat("0123456789a", 4<<20)

// putAll sends n files at once, and returns when the first and the last one have arrived.
func (s *farServer) putAll(t *testing.T, b *bucket, n, size int) (first, last time.Duration) {
	began, arrived := time.Now(), make(chan time.Duration, n)
	for i := range n {
		go func() {
			name, text := fmt.Sprint("o/", size, "-", i), content[i:i+size]
			err := b.putText(name, text, time.Time{})
			s.mu.Lock()
			defer s.mu.Unlock()
			if err != nil || string(s.files[name]) != text {
				t.Errorf("%s has %d bytes: %v", name, len(s.files[name]), err)
			}
			arrived <- time.Since(began)
		}()
	}
	first = <-arrived
	for last = first; n > 1; n-- {
		last = <-arrived
	}
	return first, last
}

func TestSlowLine(t *testing.T) {
	for name, c := range map[string]struct {
		rate, limit int64
		n, size     int
	}{
		"large files": {rate: slowRate, n: 3, size: 13 << 20},
		"limit":       {limit: slowRate, n: 3, size: 13 << 20},
		"small files": {rate: slowRate, n: 16, size: 1 << 20},
	} {
		t.Run(name, func(t *testing.T) {
			s := &farServer{rate: c.rate}
			s.run(t, func(t *testing.T, b *bucket) {
				b.Limit = offsite.NewLimiter(c.limit)
				b.line = offsite.NewLine(b.Limit)
				first, last := s.putAll(t, b, c.n, c.size)
				one := time.Duration(c.size) * time.Second / slowRate
				if first > one+offsite.LineTime || last > time.Duration(c.n)*one+offsite.LineTime || s.cuts > 0 {
					t.Errorf("one file takes %v; they arrive from %v to %v, with %d cuts", one, first, last, s.cuts)
				}
			})
		})
	}
}

// TestFastLine has a line on which only several connections reach the whole rate.
func TestFastLine(t *testing.T) {
	s := &farServer{rate: 8 << 20, isPerStream: true}
	s.run(t, func(t *testing.T, b *bucket) {
		if _, last := s.putAll(t, b, 5, 8<<20); last > 2100*time.Millisecond || s.begun > 0 {
			t.Errorf("five files of a second each take %v, and %d went in parts", last, s.begun)
		}
	})
}

func TestLineBecomesSlow(t *testing.T) {
	for name, size := range map[string]int{"whole": 13 << 20, "large parts": 30 << 20} {
		t.Run(name, func(t *testing.T) {
			s := &farServer{rate: 3 << 20}
			s.run(t, func(t *testing.T, b *bucket) {
				s.putAll(t, b, 1, 4<<20)
				s.setRate(slowRate)
				if s.putAll(t, b, 1, size); s.cuts != 1 {
					t.Errorf("the proxy has ended %d requests", s.cuts)
				}
			})
		})
	}
}

func TestFaultsOfParts(t *testing.T) {
	isCompletion := func(q *http.Request) bool { return q.Method == http.MethodPost && q.URL.Query().Has("uploadId") }
	isPart := func(q *http.Request) bool { return q.URL.Query().Has("partNumber") }
	isPost := func(q *http.Request) bool { return q.Method == http.MethodPost }
	for name, c := range map[string]struct {
		hits         func(*http.Request) bool
		answer       script
		times, begun int
	}{
		"no multipart":    {isPost, reply(501, "no"), 99, 0},
		"empty answer":    {isPost, reply(200, ""), 99, 0},
		"no parts":        {isPart, refuse(403, "AccessDenied"), 99, 2},
		"passing refusal": {isPart, refuse(400, "Strange"), 2, 1},
		"error with 200":  {isCompletion, refuse(200, "InternalError"), 6, 1},
		"lost upload":     {isCompletion, refuse(404, "NoSuchUpload"), unknownTries, 2},
	} {
		t.Run(name, func(t *testing.T) {
			s := &farServer{rate: 1 << 20}
			s.intercept = func(w http.ResponseWriter, q *http.Request) bool {
				if !c.hits(q) || c.times == 0 {
					return false
				}
				c.times--
				c.answer(0, w, q)
				return true
			}
			s.run(t, func(t *testing.T, b *bucket) {
				if s.putAll(t, b, 1, 6<<20); s.begun != c.begun {
					t.Errorf("%d uploads have begun, want %d", s.begun, c.begun)
				}
			})
		})
	}
}

// TestProxyLimitsSize has a fast line, so only the refusal makes the file go in parts.
func TestProxyLimitsSize(t *testing.T) {
	s := &farServer{rate: 100 << 20}
	s.intercept = func(w http.ResponseWriter, q *http.Request) bool {
		if q.ContentLength > 10<<20 {
			reply(413, "<html><title>413 Request Entity Too Large</title></html>")(0, w, q)
		}
		return q.ContentLength > 10<<20
	}
	s.run(t, func(t *testing.T, b *bucket) {
		if s.putAll(t, b, 1, 14<<20); s.begun != 1 {
			t.Errorf("%d uploads have begun", s.begun)
		}
	})
}

func TestTooSlowLine(t *testing.T) {
	s, aborts := &farServer{rate: 20 << 10}, 0
	s.intercept = func(_ http.ResponseWriter, q *http.Request) bool {
		if q.Method == http.MethodDelete {
			aborts++
		}
		return false
	}
	s.run(t, func(t *testing.T, b *bucket) {
		wantError(t, b.putText("a", content[:6<<20], time.Time{}), lcfs.Unavailable, "ends an upload after 61s")
		if aborts != 1 {
			t.Errorf("%d aborts", aborts)
		}
	})
}

func TestSlowDownloads(t *testing.T) {
	s, text := &farServer{}, content[:13<<20]
	s.setRate(slowRate)
	withScript(t, func(_ int, w http.ResponseWriter, q *http.Request) {
		var off int
		fmt.Sscanf(q.Header.Get("Range"), "bytes=%d", &off)
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-%d/%d", off, len(text)-1, len(text)))
		if !s.carry(q, w, strings.NewReader(text[off:])) {
			panic(http.ErrAbortHandler)
		}
	}, func(t *testing.T, b *bucket) {
		began, arrived := time.Now(), make(chan time.Duration)
		for range 3 {
			go func() {
				if err := b.expectText(t.Context(), "a", "", text); err != nil {
					t.Error(err)
				}
				arrived <- time.Since(began)
			}()
		}
		// One file takes 67 s, and so more than one request.
		if first, _, last := <-arrived, <-arrived, <-arrived; first > 80*time.Second || last > 210*time.Second {
			t.Errorf("the files arrive from %v to %v", first, last)
		}
	})
}
