package bucket

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"lcfs/internal/offsite"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness/s3"
)

func openReal(t *testing.T, locked bool) (*bucket, *s3.Server) {
	if testing.Short() {
		t.Skip("builds an S3 server")
	}
	s := s3.Start(t)
	s.MakeBucket(t, "team", locked)
	return open(t, Config{Host: s.Addr, PlainHTTP: true, Prefix: "ä b+%/", AccessKey: s.AccessKey, SecretKey: s.SecretKey}), s
}

func TestRealServer(t *testing.T) {
	b, server := openReal(t, false)
	must(t, b.putText("o/a", "0123456789", time.Time{}), b.putText("empty", "", time.Time{}))
	for off, want := range map[int64]string{2: "2345", 8: "89", 10: ""} {
		if got, err := b.getText("o/a", "", off, 4); got != want || err != nil {
			t.Errorf("at %d: %q, %v; want %q", off, got, err, want)
		}
	}
	_, err := b.getText("empty", "", 0, 4)
	must(t, err, b.Delete(t.Context(), "empty"), b.Delete(t.Context(), "empty"))
	_, err = b.getText("empty", "", 0, 4)
	wantError(t, err, lcfs.NotFound, "empty")

	for i := range 1000 { // a second page
		must(t, os.WriteFile(fmt.Sprint(server.Dir, "/team/", b.Prefix, "o/", i), nil, 0o600))
	}
	n := 0
	count := func(offsite.File) error { n++; return nil }
	if must(t, b.List(t.Context(), "o/", count), b.ListVersions(t.Context(), "o/", count)); n != 1001 {
		t.Errorf("listed %d files", n)
	}

	large := strings.Repeat("x", offsite.MaxObjectSize)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	must(t, b.putText("large", large, time.Time{}))
	if runtime.ReadMemStats(&after); after.TotalAlloc-before.TotalAlloc > 4<<20 {
		t.Errorf("Put allocates %d bytes", after.TotalAlloc-before.TotalAlloc)
	}
	wantError(t, b.putText("locked", "x", time.Now().Add(time.Hour)), lcfs.Unsupported, "object lock")
}

func TestRealVersionsAndLocks(t *testing.T) {
	b, _ := openReal(t, true)
	ctx, until := t.Context(), time.Now().Add(time.Hour)
	if found, err := Try(ctx, b, true); found != KeepsVersions || err != nil {
		t.Errorf("the bucket's versions are %q: %v", found, err)
	}
	inParts := strings.Repeat("0123456", leastPart/4)
	b.isSlow.Store(true)
	must(t, b.putText("parts", inParts, until), b.confirmLock(ctx, "parts", until), b.expectText(ctx, "parts", "", inParts))
	if info, _ := b.client.StatObject(ctx, "team", b.Prefix+"parts", minio.StatObjectOptions{}); !strings.HasSuffix(info.ETag, "-2") {
		t.Errorf("the ETag %s is not that of two parts", info.ETag)
	}
	must(t, b.putText("a", "first", until), b.Lock(ctx, "a", until.Add(time.Hour)), b.Lock(ctx, "a", until),
		b.confirmLock(ctx, "a", until.Add(time.Hour)))
	must(t, b.putText("a", "second", until), b.Delete(ctx, "a"))
	_, err := b.getText("a", "", 0, 9)
	wantError(t, err, lcfs.NotFound, "")
	must(t, b.putText("a", "present", until))
	var earlier []string
	must(t, b.ListVersions(ctx, "a", func(f offsite.File) error {
		text, err := b.getText(f.Name, f.Version, 0, 9)
		earlier = append(earlier, text)
		return err
	}))
	if slices.Sort(earlier); !slices.Equal(earlier, []string{"first", "second"}) {
		t.Errorf("the earlier versions are %q", earlier)
	}
}
