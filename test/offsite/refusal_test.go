package offsite

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"lcfs/test/harness/s3"
)

// TestRefusedDownloads: a bucket has all chunks, but refuses to give them. A fetch and a mount name
// the server's reason, and no damage.
func TestRefusedDownloads(t *testing.T) {
	t.Parallel()
	server := s3.Start(t)
	direct, old := server.MakeBucket(t, "team", false), newLaptop(t, server.Env()...)
	old.lcfs(0, "mount", old.mnt)
	old.must(os.WriteFile(old.mnt+"/file", make([]byte, 200_000), 0o600))
	old.lcfs(0, "sync", old.mnt)
	old.lcfs(0, "offsite", "run", direct)
	old.lcfs(0, "umount", old.mnt)

	var refusal atomic.Value
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: server.Addr})
	front := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if f, err := os.Stat(filepath.Join(server.Dir, r.URL.Path)); err != nil || f.Size() < 128<<10 {
			proxy.ServeHTTP(w, r)
			return
		}
		w.WriteHeader(http.StatusForbidden)
		fmt.Fprintf(w, "<Error>%s</Error>", refusal.Load())
	}))
	defer front.Close()
	l, dest := newLaptop(t, server.Env()...), "s3+"+front.URL+"/team"
	l.lcfs(0, "restore", dest, "--key", old.keyFile())
	for answer, reason := range map[string]string{
		"<Code>InvalidObjectState</Code>":                                  "archive",
		"<Code>AccessDenied</Code><Message>The cap is exceeded.</Message>": "The cap is exceeded",
	} {
		refusal.Store(answer)
		l.lcfs(0, "mount", l.mnt, "--data-dir", l.dir+"/data", "--offsite", dest)
		fetched := l.lcfs(1, "offsite", "fetch", dest)
		if _, err := os.ReadFile(l.mnt + "/file"); err == nil {
			t.Error("the file can be read")
		}
		l.lcfs(0, "umount", l.mnt)
		logs, _ := filepath.Glob("/var/log/lcfs/mount-*" + filepath.Base(l.dir) + "-mnt.log") // a valid pattern
		if len(logs) != 1 {
			t.Fatalf("the logs are %q", logs)
		}
		logged, err := os.ReadFile(logs[0])
		l.must(errors.Join(err, os.Remove(logs[0])))
		_, inLog, _ := strings.Cut(string(logged), "the offsite copy does not give a chunk")
		inLog, _, _ = strings.Cut(inLog, "\n")
		for _, said := range []string{fetched, inLog} {
			if t.Log(said); !strings.Contains(said, reason) || strings.Contains(said, "damaged") {
				t.Errorf("want %q, and no damage", reason)
			}
		}
	}
}
