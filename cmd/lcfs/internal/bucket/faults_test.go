package bucket

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lcfs/internal/offsite"
	"lcfs/pkg/lcfs"
)

// script answers the nth request, counted from 1.
type script func(n int, w http.ResponseWriter, q *http.Request)

type pipeListener chan net.Conn

func (l pipeListener) Addr() net.Addr { return &net.TCPAddr{} }
func (l pipeListener) Close() error   { close(l); return nil }

func (l pipeListener) Accept() (net.Conn, error) {
	if conn, ok := <-l; ok {
		return conn, nil
	}
	return nil, net.ErrClosed
}

// withScript runs a test in virtual time, with a bucket whose server is in memory.
func withScript(t *testing.T, answer script, test func(*testing.T, *bucket)) {
	withConfig(t, Config{Host: "127.0.0.1", Region: "here"}, answer, test)
}

func withConfig(t *testing.T, c Config, answer script, test func(*testing.T, *bucket)) {
	c.PlainHTTP = true
	synctest.Test(t, func(t *testing.T) {
		var n atomic.Int32
		l := make(pipeListener)
		server := http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
			answer(int(n.Add(1)), w, q)
		})}
		go server.Serve(l)
		b := open(t, c)
		b.transport.dial = func(context.Context, string, string) (net.Conn, error) {
			near, far := net.Pipe()
			l <- far
			return near, nil
		}
		defer time.Sleep(time.Hour) // the connections end
		defer server.Close()
		test(t, b)
	})
}

func open(t *testing.T, c Config) *bucket {
	c.Bucket, c.AccessKey, c.SecretKey = cmp.Or(c.Bucket, "team"), cmp.Or(c.AccessKey, "SECRET1"), cmp.Or(c.SecretKey, "SECRET2")
	d, err := New(c)
	must(t, err)
	return d.(*bucket)
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := cmp.Or(errs...); err != nil {
		t.Fatal(err)
	}
}

func wantError(t *testing.T, err error, kind lcfs.Kind, words string) {
	t.Helper()
	if text := fmt.Sprint(err); lcfs.KindOf(err) != kind || lcfs.RemedyOf(err) == "" ||
		!strings.Contains(text, words) || strings.Contains(text, "SECRET1") {
		t.Errorf("got %v, want %q with %q and a remedy", err, kind, words)
	}
}

func (b *bucket) putText(name, text string, lockUntil time.Time) error {
	body := io.NewSectionReader(strings.NewReader(text), 0, int64(len(text)))
	return b.Put(context.Background(), name, body, lockUntil)
}

func (b *bucket) getText(name, version string, off, length int64) (string, error) {
	r, err := b.Get(context.Background(), name, version, off, length)
	if err != nil {
		return "", err
	}
	defer r.Close()
	text, err := io.ReadAll(r)
	return string(text), err
}

func reply(status int, body string) script {
	return func(_ int, w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(status)
		io.WriteString(w, body)
	}
}

func refuse(status int, code string) script {
	return reply(status, "<Error><Code>"+code+"</Code><Message>no, SECRET1</Message><Region>there</Region></Error>")
}

func staySilent(_ int, _ http.ResponseWriter, q *http.Request) {
	io.Copy(io.Discard, q.Body)
	<-q.Context().Done()
}

func breakAfter(w http.ResponseWriter, text string) {
	io.WriteString(w, text)
	w.(http.Flusher).Flush()
	panic(http.ErrAbortHandler)
}

func TestMistakesFailQuickly(t *testing.T) {
	for _, c := range []struct {
		answer script
		kind   lcfs.Kind
		words  string
	}{
		{staySilent, lcfs.Unavailable, "does not answer;"},
		{reply(404, "not found"), lcfs.Unavailable, "like an S3 server"},
		{reply(200, "<html></html>"), lcfs.Unavailable, "like an S3 server"},
		{refuse(503, "SlowDown"), lcfs.Unavailable, "later"},
		{refuse(403, "AccessDenied"), lcfs.AccessDenied, "policy"},
		{refuse(403, "RequestTimeTooSkewed"), lcfs.AccessDenied, "clock"},
		{refuse(400, "AuthorizationHeaderMalformed"), lcfs.Unavailable, "AWS_REGION to there"},
		{refuse(301, "PermanentRedirect"), lcfs.Unavailable, "AWS_REGION"},
		{refuse(410, "Strange"), lcfs.AccessDenied, "no, … (Strange)"},
		{refuse(200, "AccessDenied"), lcfs.AccessDenied, "policy"},
		{refuse(403, "InvalidObjectState"), lcfs.AccessDenied, "archive"},
		{refuse(403, "PathStyleDomainForbidden"), lcfs.Unsupported, "AWS_S3_ADDRESSING_STYLE"},
		{refuse(507, "XMinioStorageFull"), lcfs.NoSpace, "full"},
	} {
		for _, call := range []func(*bucket) error{
			func(b *bucket) error { return b.List(context.Background(), "copies/", nil) },
			func(b *bucket) error { _, err := b.getText("a", "", 0, 1); return err },
		} {
			withScript(t, c.answer, func(t *testing.T, b *bucket) {
				began := time.Now()
				if wantError(t, call(b), c.kind, c.words); time.Since(began) > 7*time.Second {
					t.Errorf("%q took %v", c.words, time.Since(began))
				}
			})
		}
	}
}

func TestWrongTLS(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		start     func(*httptest.Server)
		plainHTTP bool
		words     string
	}{
		{(*httptest.Server).StartTLS, false, "authority"},
		{(*httptest.Server).StartTLS, true, "write s3://"},
		{(*httptest.Server).Start, false, "write s3+http://"},
	} {
		server := httptest.NewUnstartedServer(nil)
		server.Config.ErrorLog = log.New(io.Discard, "", 0)
		c.start(server)
		_, err := open(t, Config{Host: server.Listener.Addr().String(), PlainHTTP: c.plainHTTP}).getText("a", "", 0, 1)
		wantError(t, err, lcfs.Unavailable, c.words)
		server.Close()
	}
}

// TestPatientPut sends a body that takes longer than any timeout, through several faults.
func TestPatientPut(t *testing.T) {
	text := strings.Repeat("x", 1<<20)
	withScript(t, func(n int, w http.ResponseWriter, q *http.Request) {
		switch got, _ := io.ReadAll(q.Body); {
		case n == 1:
		case string(got) != text || q.Header.Get("Content-Md5") == "" ||
			q.Header.Get("X-Amz-Content-Sha256") != "UNSIGNED-PAYLOAD":
			t.Errorf("request %d has %d bytes and %v", n, len(got), q.Header)
		case n == 2:
			staySilent(n, w, q)
		case n != 4:
			refuse(500, "InternalError")(n, w, q)
		}
	}, func(t *testing.T, b *bucket) {
		b.Limit = offsite.NewLimiter(2000)
		must(t, b.putText("first", "", time.Time{}), b.putText("a", text, time.Time{}))
		wantError(t, b.putText("b", text, time.Time{}), lcfs.Unavailable, "InternalError")
	})
}

func TestIgnoredLock(t *testing.T) {
	withScript(t, func(_ int, w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
	}, func(t *testing.T, b *bucket) {
		wantError(t, b.putText("a", "", time.Now().Add(time.Hour)), lcfs.Unsupported, "no object lock")
	})
}

func TestForeignEncryption(t *testing.T) {
	withScript(t, reply(400, "<Error><Code>InvalidRequest</Code><Message>The object was stored using a form of "+
		"Server Side Encryption.</Message></Error>"), func(t *testing.T, b *bucket) {
		_, err := b.getText("a", "", 0, 1)
		wantError(t, err, lcfs.Corrupt, "its own key")
	})
}

// TestDownloadResumes gets two bytes over each connection.
func TestDownloadResumes(t *testing.T) {
	var isDown atomic.Bool
	withScript(t, func(n int, w http.ResponseWriter, q *http.Request) {
		var off int
		fmt.Sscanf(q.Header.Get("Range"), "bytes=%d", &off)
		w.Header().Set("Last-Modified", time.Now().UTC().Format(http.TimeFormat))
		w.Header().Set("Content-Range", fmt.Sprintf("bytes %d-9/10", off))
		w.Header().Set("ETag", "same")
		switch {
		case q.URL.Path == "/team/replaced":
			w.Header().Set("ETag", fmt.Sprint(n))
		case q.URL.Path == "/team/rangeless":
			w.Header().Del("Content-Range")
		case q.URL.Path == "/team/failing":
			w.WriteHeader(http.StatusInternalServerError)
			fmt.Fprint(w, "<Error><Code>InternalError</Code></Error>")
			return
		case q.URL.Path == "/team/broken" && off > 0, q.URL.Path != "/team/broken" && isDown.Load():
			breakAfter(w, "")
		}
		breakAfter(w, "0123456789"[off:off+2])
	}, func(t *testing.T, b *bucket) {
		_, first := b.getText("failing", "", 0, 10) // the bucket has not worked yet
		wantError(t, first, lcfs.IO, "serves other files")
		if got, err := b.getText("a", "", 2, 100); got != "23456789" || err != nil {
			t.Errorf("got %q, %v", got, err)
		}
		_, err := b.getText("replaced", "", 0, 10)
		wantError(t, err, lcfs.Unavailable, "was replaced")
		for _, rotten := range []string{"broken", "failing"} {
			_, err = b.getText(rotten, "", 0, 10)
			wantError(t, err, lcfs.IO, "serves other files")
		}
		isDown.Store(true)
		_, err = b.getText("broken", "", 0, 10)
		wantError(t, err, lcfs.Unavailable, "EOF")
		_, err = b.getText("rangeless", "", 2, 10)
		wantError(t, err, lcfs.Unsupported, "Range")
	})
}

func TestListingIsWholeOrFails(t *testing.T) {
	withScript(t, func(n int, w http.ResponseWriter, q *http.Request) {
		switch {
		case q.URL.Query().Has("versions"):
			refuse(403, "AccessDenied")(n, w, q)
		case !q.URL.Query().Has("continuation-token"):
			io.WriteString(w, "<ListBucketResult><IsTruncated>true</IsTruncated><Contents><Key>o/b</Key></Contents>"+
				"<NextContinuationToken>t</NextContinuationToken></ListBucketResult>")
		case n == 2:
			refuse(503, "SlowDown")(n, w, q)
		case n == 4:
			io.WriteString(w, "<ListBucketResult><Contents><Key>o/a</Key></Contents></ListBucketResult>")
		default:
			breakAfter(w, "<ListBucketResult><Contents><Key>o/a</Key></Contents>")
		}
	}, func(t *testing.T, b *bucket) {
		var names []string
		collect := func(f offsite.File) error { names = append(names, f.Name); return nil }
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		if must(t, b.List(ctx, "o/", collect), b.ListVersions(ctx, "o/", collect)); !slices.Equal(names, []string{"o/b", "o/a"}) {
			t.Errorf("listed %q", names)
		}
		wantError(t, b.List(ctx, "o/", collect), lcfs.Unavailable, "")
		if b.List(ctx, "o/", func(offsite.File) error { cancel(); return nil }) == nil {
			t.Error("a cancelled listing succeeds")
		}
	})
}

func TestProxyWithoutServer(t *testing.T) {
	withScript(t, reply(404, "404 page not found"), func(t *testing.T, b *bucket) {
		wantError(t, b.Delete(t.Context(), "a"), lcfs.Unavailable, "like an S3 server")
	})
}

// TestVersionFromBeforeVersioning has the listing of SeaweedFS.
func TestVersionFromBeforeVersioning(t *testing.T) {
	const old = "<VersionId>null</VersionId><IsLatest>true</IsLatest></Version>"
	withScript(t, reply(200, "<ListVersionsResult><Version><Key>a</Key>"+old+"<Version><Key>b</Key>"+old+
		"<DeleteMarker><Key>b</Key><VersionId>1</VersionId><IsLatest>true</IsLatest></DeleteMarker></ListVersionsResult>"),
		func(t *testing.T, b *bucket) {
			var got string
			must(t, b.ListVersions(t.Context(), "", func(f offsite.File) error {
				got += f.Name + " " + f.Version
				return nil
			}))
			if got != "b null" {
				t.Errorf("the earlier versions are %q", got)
			}
		})
}
