package bucket

import (
	"cmp"
	"context"
	"encoding/xml"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"lcfs/internal/offsite"
	"lcfs/pkg/lcfs"
)

// page is a page of a listing. minio-go cannot read it: that library refuses unknown elements, and
// follows a marker that repeats.
type page struct {
	XMLName                         xml.Name
	EncodingType                    string
	IsTruncated                     bool
	Contents, Version, DeleteMarker []pageEntry

	NextContinuationToken            string
	NextKeyMarker                    string
	NextVersionIDMarker              string `xml:"NextVersionIdMarker"`
	NextMarker, NextGenerationMarker string // Google's words for the last two
}

type pageEntry struct {
	Key          string
	VersionID    string `xml:"VersionId"`
	Generation   string
	IsLatest     bool
	Size         int64
	LastModified time.Time
}

func (b *bucket) List(ctx context.Context, folder string, f func(offsite.File) error) error {
	_, err := b.list(ctx, folder, url.Values{"list-type": {"2"}}, f)
	return err
}

func (b *bucket) ListVersions(ctx context.Context, prefix string, f func(offsite.File) error) error {
	isHidden, err := b.listVersions(ctx, prefix, f)
	if isHidden && strings.HasSuffix(prefix, "/") && !b.hasFiles.Load() && b.Warn != nil {
		b.warnOnce.Do(func() {
			b.Warn("the bucket looks empty, but its earlier versions may have copies; " +
				"these credentials lack the right s3:ListBucketVersions")
		})
	}
	return err
}

// listVersions also reports whether the server refuses the listing to these credentials.
func (b *bucket) listVersions(ctx context.Context, prefix string, f func(offsite.File) error) (bool, error) {
	switch a, err := b.list(ctx, prefix, url.Values{"versions": {""}}, f); {
	case a.Code == "AccessDenied":
		return true, nil
	case a.StatusCode == http.StatusNotImplemented, a.StatusCode == http.StatusMethodNotAllowed:
		return false, nil
	default:
		return false, err
	}
}

// list follows the pages of a listing. It also returns the server's refusal of the first page.
func (b *bucket) list(ctx context.Context, prefix string, kind url.Values,
	f func(offsite.File) error) (first minio.ErrorResponse, err error) {
	// An earlier marker is remembered at each power of two, which finds a circle of any length.
	var marker, earlier url.Values
	for n := 1; ; n++ {
		query := url.Values{"prefix": {b.Prefix + prefix}, "encoding-type": {"url"}}
		maps.Copy(query, kind)
		maps.Copy(query, marker)
		var p page
		err = b.retry(ctx, "list "+prefix, func() (err error) {
			if p, err = b.fetchPage(ctx, query); n == 1 {
				first = answerIn(err)
			}
			return err
		})
		if err == nil {
			err = b.visitPage(&p, prefix, kind.Has("versions"), f)
		}
		if err = cmp.Or(err, ctx.Err()); err != nil || !p.IsTruncated {
			return first, err
		}
		marker = p.nextMarker(kind.Has("versions"), b.Prefix+prefix)
		if marker == nil || marker.Encode() == earlier.Encode() {
			return first, lcfs.Errorf(op, lcfs.Unavailable, "%s does not get beyond page %d of the listing of %s",
				b.Host, n, prefix).WithRemedy("update the server, or choose a prefix of only letters and digits")
		}
		if n&(n-1) == 0 {
			earlier = marker
		}
	}
}

func (b *bucket) fetchPage(ctx context.Context, query url.Values) (p page, err error) {
	u := url.URL{Scheme: b.scheme, Host: b.Host, Path: "/", RawQuery: s3utils.QueryEncode(query)}
	if !b.isVirtual {
		u.Path += b.Bucket + "/"
	}
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, u.String(), nil)
	if err != nil {
		return p, err
	}
	q.Header.Set("X-Amz-Content-Sha256", sumOfNothing)
	q.Header.Set("X-Goog-Interop-List-Objects-Format", "enabled")
	r, err := b.transport.signAndSend(q)
	if err != nil {
		return p, err
	}
	document, _ := io.ReadAll(r.Body) // the transport has it in memory
	if r.StatusCode != http.StatusOK {
		a := minio.ErrorResponse{StatusCode: r.StatusCode, Code: r.Status, Region: r.Header.Get("X-Amz-Bucket-Region")}
		_ = xml.Unmarshal(document, &a) // a proxy sends no XML
		a.Code = cmp.Or(a.Code, r.Status)
		return p, a
	}
	if err = xml.Unmarshal(document, &p); err == nil && !strings.HasPrefix(p.XMLName.Local, "List") {
		err = errNotS3
	}
	return p, err
}

const sumOfNothing = "e3b0c44298fc1c149afbf4c8996fb92427ae41e4649b934ca495991b7852b855" // SHA-256

func (b *bucket) visitPage(p *page, prefix string, versions bool, f func(offsite.File) error) error {
	entries := p.Contents
	if versions {
		entries = p.Version
	}
	// SeaweedFS calls a file from before the versioning the latest, also behind a newer version.
	isReplaced := map[string]bool{}
	for _, e := range slices.Concat(p.Version, p.DeleteMarker) {
		isReplaced[e.Key] = isReplaced[e.Key] || e.IsLatest && e.VersionID != "null"
	}
	for _, e := range entries {
		b.hasFiles.Store(true)
		key := p.decode(e.Key)
		if !strings.HasPrefix(key, b.Prefix+prefix) {
			key = e.Key // the server has announced an encoding, and has not used it
		}
		// Web consoles show an empty object with a slash at its end as a folder.
		if !strings.HasPrefix(key, b.Prefix+prefix) || strings.HasSuffix(key, "/") ||
			versions && e.IsLatest && (e.VersionID != "null" || !isReplaced[e.Key]) {
			continue
		}
		file := offsite.File{Name: key[len(b.Prefix):], Size: e.Size,
			Modified: e.LastModified.Truncate(time.Millisecond)}
		if versions {
			file.Version = cmp.Or(e.VersionID, e.Generation)
		}
		if err := f(file); err != nil {
			return err
		}
	}
	return nil
}

func (p *page) decode(key string) string {
	if plain, err := url.QueryUnescape(key); err == nil && p.EncodingType == "url" {
		return plain
	}
	return key
}

// nextMarker returns the query for the next page, or nil if the page names none.
func (p *page) nextMarker(versions bool, prefix string) url.Values {
	key := cmp.Or(p.NextKeyMarker, p.NextMarker)
	if strings.HasPrefix(p.decode(key), prefix) { // Ceph 16 encodes the keys, but not this one
		key = p.decode(key)
	}
	switch {
	case !versions && p.NextContinuationToken != "":
		return url.Values{"continuation-token": {p.NextContinuationToken}}
	case !versions || key == "":
		return nil
	case p.NextKeyMarker == "":
		return url.Values{"marker": {key}, "generation-marker": {p.NextGenerationMarker}}
	case p.NextVersionIDMarker == "":
		return url.Values{"key-marker": {key}}
	}
	return url.Values{"key-marker": {key}, "version-id-marker": {p.NextVersionIDMarker}}
}
