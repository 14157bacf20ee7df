package gateways

import (
	"crypto/rand"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/minio/minio-go/v7"
)

// s3Race has eight writers put the same key at once, through both gateways. It returns the contents
// of those that succeed, by ETag. The others must have failed by their condition.
func s3Race(t *testing.T, gateways [2]s3Gateway, bucket, key string, o minio.PutObjectOptions) map[string]string {
	var (
		writers sync.WaitGroup
		mu      sync.Mutex
		won     = map[string]string{}
	)
	for i := range 8 {
		content := strings.Repeat(rand.Text(), 1000+i)
		writers.Go(func() {
			info, err := gateways[i%2].PutObject(t.Context(), bucket, key, strings.NewReader(content),
				int64(len(content)), o)
			mu.Lock()
			defer mu.Unlock()
			if err == nil {
				won[info.ETag] = content
			} else if minio.ToErrorResponse(err).Code != "PreconditionFailed" {
				t.Errorf("put %s: %v", key, err)
			}
		})
	}
	writers.Wait()
	return won
}

// s3Races checks the page's table of what two gateways may do at once.
func s3Races(t *testing.T, one, two s3Gateway) {
	both := [2]s3Gateway{one, two}
	one.makeBucket(t, "races")
	// race returns the ETag of the object that both gateways then show.
	race := func(key string, o minio.PutObjectOptions, winners int) string {
		t.Helper()
		won := s3Race(t, both, "races", key, o)
		if len(won) != winners {
			t.Errorf("%d writers of %s have succeeded with %v, want %d", len(won), key, o.Header(), winners)
		}
		info, err := two.StatObject(t.Context(), "races", key, minio.StatObjectOptions{})
		must(t, err)
		one.want(t, "races", key, won[info.ETag])
		two.want(t, "races", key, won[info.ETag])
		return info.ETag
	}
	for round := range 6 {
		key := fmt.Sprint("dir/", round)
		var ifAbsent, ifSame minio.PutObjectOptions
		ifAbsent.SetMatchETagExcept("*")
		ifSame.SetMatchETag(race(key, ifAbsent, 1))
		race(key, ifSame, 1)
		race(key, minio.PutObjectOptions{}, 8)
		writer, reader := both[round%2], both[1-round%2]
		if keys := reader.list(t, "races", ""); !slices.Equal(keys, []string{key}) {
			t.Errorf("the bucket has %q, want only %s", keys, key)
		}
		must(t, writer.RemoveObject(t.Context(), "races", key, minio.RemoveObjectOptions{}))
		reader.want(t, "races", key, "NoSuchKey")
	}

	must(t, one.EnableVersioning(t.Context(), "races"))
	written := s3Race(t, both, "races", "versions", minio.PutObjectOptions{})
	kept := map[string]string{}
	for v := range two.ListObjects(t.Context(), "races", minio.ListObjectsOptions{WithVersions: true}) {
		must(t, v.Err)
		kept[v.ETag] = one.get(t, "races", v.Key, v.VersionID)
	}
	if len(written) != 8 || !maps.Equal(kept, written) {
		t.Errorf("%d versions are kept of %d, or their contents differ", len(kept), len(written))
	}
}
