package bucket

import (
	"cmp"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/internal/offsite"
	"lcfs/pkg/lcfs"
)

func (b *bucket) listVersionIDs(t *testing.T) (ids []string, err error) {
	err = b.ListVersions(t.Context(), "copies/", func(f offsite.File) error {
		ids = append(ids, f.Name+" "+f.Version)
		return nil
	})
	return ids, err
}

// TestDialectsOfListings has two pages each. The second needs exactly the named query.
func TestDialectsOfListings(t *testing.T) {
	for name, c := range map[string]struct{ root, id, first, query string }{
		"Ceph 16 with a tenant": {"ListVersionsResult", "VersionId",
			"<Tenant>t</Tenant><NextKeyMarker>a+b/copies/x</NextKeyMarker><NextVersionIdMarker>1</NextVersionIdMarker>",
			"key-marker=a%2Bb%2Fcopies%2Fx&"},
		"Amazon": {"ListVersionsResult", "VersionId",
			"<NextKeyMarker>a%2Bb/copies/x</NextKeyMarker><NextVersionIdMarker>1</NextVersionIdMarker>",
			"key-marker=a%2Bb%2Fcopies%2Fx&"},
		"Google": {"ListBucketResult", "Generation",
			"<Marker/><NextMarker>a%2Bb/copies/x</NextMarker><NextGenerationMarker>1</NextGenerationMarker>",
			"generation-marker=1&marker=a%2Bb%2Fcopies%2Fx&"},
	} {
		withScript(t, func(_ int, w http.ResponseWriter, q *http.Request) {
			more, id := "<IsTruncated>true</IsTruncated>"+c.first, 1
			if strings.Contains(q.URL.RawQuery, c.query) {
				more, id = "", 2
			}
			fmt.Fprintf(w, "<%s><EncodingType>url</EncodingType>%s<Version><Key>a%%2Bb/copies/x</Key><%s>%d</%[3]s>"+
				"</Version><DeleteMarker><Key>a%%2Bb/copies/y</Key></DeleteMarker></%[1]s>", c.root, more, c.id, id)
		}, func(t *testing.T, b *bucket) {
			b.Prefix = "a+b/"
			if ids, err := b.listVersionIDs(t); err != nil || !slices.Equal(ids, []string{"copies/x 1", "copies/x 2"}) {
				t.Errorf("%s: %q, %v", name, ids, err)
			}
		})
	}
}

func TestListingInCircle(t *testing.T) {
	withScript(t, func(n int, w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, "<ListVersionsResult><IsTruncated>%t</IsTruncated><NextKeyMarker>%d</NextKeyMarker>"+
			"</ListVersionsResult>", n < 99, n%3)
	}, func(t *testing.T, b *bucket) {
		_, err := b.listVersionIDs(t)
		wantError(t, err, lcfs.Unavailable, "does not get beyond")
	})
}

func TestPassingAnswers(t *testing.T) {
	for _, fault := range []script{refuse(400, "Strange"), reply(410, "gone"), refuse(200, "InternalError")} {
		withScript(t, func(n int, w http.ResponseWriter, q *http.Request) {
			switch {
			case n%2 == 1:
				fault(n, w, q)
			case q.Header.Get("Range") != "":
				w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
				io.WriteString(w, "text")
			case q.Method == http.MethodGet:
				io.WriteString(w, "<ListVersionsResult><Version><Key>copies/a</Key></Version></ListVersionsResult>")
			case n != 6:
				t.Errorf("the upload is request %d", n)
			}
		}, func(t *testing.T, b *bucket) {
			ids, err := b.listVersionIDs(t)
			must(t, err, b.expectText(t.Context(), "a", "", "text"), b.putText("a", "", time.Time{}))
			if must(t, b.expectText(t.Context(), "a", "", "text")); len(ids) != 1 {
				t.Errorf("listed %q", ids)
			}
		})
	}
}

func TestHiddenVersions(t *testing.T) {
	withScript(t, refuse(403, "AccessDenied"), func(t *testing.T, b *bucket) {
		said := ""
		b.Warn = func(text string) { said += text }
		if _, err := b.listVersionIDs(t); err != nil || !strings.Contains(said, "s3:ListBucketVersions") {
			t.Errorf("the listing says %q, %v", said, err)
		}
	})
}

// TestFalseLocks has servers that give the headers of a lock back.
func TestFalseLocks(t *testing.T) {
	for _, hasVersions := range []bool{false, true} {
		var name, first string
		withScript(t, func(n int, w http.ResponseWriter, q *http.Request) {
			body, _ := io.ReadAll(q.Body)
			w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
			w.Header().Set("X-Amz-Object-Lock-Mode", "COMPLIANCE")
			w.Header().Set("X-Amz-Object-Lock-Retain-Until-Date", "2100-01-01T00:00:00Z")
			switch query := q.URL.Query(); {
			case n == 1:
				name, first = strings.TrimPrefix(q.URL.Path, "/team/"), string(body)
			case query.Has("versions"):
				fmt.Fprintf(w, "<ListVersionsResult><Version><Key>%s</Key><VersionId>1</VersionId><Size>%d</Size>"+
					"<IsLatest>%t</IsLatest></Version></ListVersionsResult>", name, len(first), !hasVersions)
			case q.Method == http.MethodDelete:
				first = ""
				w.WriteHeader(http.StatusNoContent)
			case q.Method == http.MethodGet && first == "":
				refuse(404, "NoSuchVersion")(n, w, q)
			case q.Method == http.MethodGet:
				io.WriteString(w, first)
			}
		}, func(t *testing.T, b *bucket) {
			_, err := Try(t.Context(), b, true)
			if wantError(t, err, lcfs.Unsupported, "be destroyed"); !hasVersions {
				wantError(t, b.putText("a", "", time.Now().Add(time.Hour)), lcfs.Unsupported, "be destroyed")
			}
		})
	}
}

// TestHosts looks at the host and the region of a request. All connections end in memory.
func TestHosts(t *testing.T) {
	const young, dual = "s3.ap-southeast-99.amazonaws.com", "s3.dualstack.eu-west-1.amazonaws.com"
	for _, c := range []struct {
		Config
		want, region string
	}{
		{Config{Host: young}, "team." + young + "/", "ap-southeast-99"},
		{Config{Host: young, Region: "us-east-1", Style: "path"}, young + "/team/", "ap-southeast-99"},
		{Config{Host: dual}, "team." + dual + "/", "eu-west-1"},
		{Config{Host: young, Region: "eu-west-1"}, "team.s3.eu-west-1.amazonaws.com/", "eu-west-1"},
		{Config{Host: "s3.amazonaws.com"}, "team." + young + "/", "ap-southeast-99"},
		{Config{Host: "s3.example.com:80", Region: "here", Style: "virtual"}, "team.s3.example.com/", "here"},
	} {
		c.StorageClass = "COLD"
		withConfig(t, c.Config, func(n int, w http.ResponseWriter, q *http.Request) {
			switch {
			case q.URL.Query().Has("location"):
				io.WriteString(w, "<LocationConstraint>"+c.region+"</LocationConstraint>")
			case !strings.HasPrefix(q.Host+q.URL.Path, c.want) || !strings.Contains(q.Header.Get("Authorization"), c.region):
				w.Header().Set("X-Amz-Bucket-Region", c.region)
				refuse(301, "PermanentRedirect")(n, w, q)
			case q.Method == http.MethodPut && q.Header.Get("X-Amz-Storage-Class") != "COLD":
				t.Error("the upload has no storage class")
			default:
				io.WriteString(w, "<ListBucketResult/>")
			}
		}, func(t *testing.T, b *bucket) {
			if err := cmp.Or(b.List(t.Context(), "o/", nil), b.putText("o/a", "a", time.Time{})); err != nil {
				t.Errorf("%+v: %v", c.Config, err)
			}
		})
	}
}
