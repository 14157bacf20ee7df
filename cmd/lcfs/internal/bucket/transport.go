package bucket

import (
	"bytes"
	"context"
	"encoding/xml"
	"errors"
	"io"
	"net"
	"net/http"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/signer"
)

const (
	maxDocument = 16 << 20 // bytes of an answer that is no object; a page of a listing has 0.4 MB
	largeBody   = 4 << 20
)

var errNotS3 = errors.New("the answer is not one of S3")

// transport does for each request what minio-go does not: it gives up on silence, limits the size
// of answers, and recognises other servers than S3, and errors with the status 200.
type transport struct {
	bucket *bucket
	http   *http.Transport
	dial   func(ctx context.Context, network, addr string) (net.Conn, error)
}

func newTransport(b *bucket) *transport {
	t := &transport{bucket: b, dial: new(net.Dialer).DialContext}
	t.http = &http.Transport{Proxy: http.ProxyFromEnvironment, DialContext: t.connect, DisableCompression: true,
		MaxIdleConnsPerHost: 64, IdleConnTimeout: patient.silence / 2, ExpectContinueTimeout: time.Second}
	return t
}

func (t *transport) connect(ctx context.Context, network, addr string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, t.bucket.patience().silence)
	defer cancel()
	conn, err := t.dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return &watchedConn{conn, t.bucket}, nil
}

// watchedConn fails when no byte has moved in either direction for too long.
type watchedConn struct {
	net.Conn
	bucket *bucket
}

func (c *watchedConn) extendDeadline() {
	_ = c.SetDeadline(time.Now().Add(c.bucket.patience().silence)) // fails only if c is closed
}

func (c *watchedConn) Read(p []byte) (int, error) {
	c.extendDeadline()
	return c.Conn.Read(p)
}

func (c *watchedConn) Write(p []byte) (int, error) {
	c.extendDeadline()
	return c.Conn.Write(p)
}

func (t *transport) RoundTrip(q *http.Request) (*http.Response, error) {
	// For Amazon, minio-go takes the host from its own table, which has other hosts, and lacks new
	// regions.
	if t.bucket.amazon != "" && !q.URL.Query().Has("location") {
		return t.signAndSend(q.Clone(q.Context()))
	}
	return t.send(q)
}

// signAndSend gives a request its host and its signature, and sends it.
func (t *transport) signAndSend(q *http.Request) (*http.Response, error) {
	b := t.bucket
	host, region, err := b.locate(q.Context())
	if err != nil {
		return nil, err
	}
	q.Host, q.URL.Host = host, host
	r, err := t.send(signer.SignV4(*q, b.AccessKey, b.SecretKey, b.SessionToken, region))
	if err == nil && r.StatusCode >= 300 && b.Region != "" && region != b.Region &&
		r.Header.Get("X-Amz-Bucket-Region") == b.Region {
		b.isElsewhere.Store(true)
		return nil, errors.New("the bucket is in the region " + b.Region) // the repetition goes there
	}
	return r, err
}

// send makes one request. It reads the whole answer, unless that is an object.
func (t *transport) send(q *http.Request) (*http.Response, error) {
	if q.ContentLength >= largeBody {
		// A refusal in the middle of a body resets the connection, and so loses its reason.
		q = q.Clone(q.Context())
		q.Header.Set("Expect", "100-continue")
	}
	r, err := t.http.RoundTrip(q)
	if err != nil || r.StatusCode/100 == 2 && q.Header.Get("Range") != "" && r.Header.Get("Last-Modified") != "" {
		return r, err
	}
	defer r.Body.Close()
	document, err := io.ReadAll(io.LimitReader(r.Body, maxDocument))
	if err != nil {
		return nil, err
	}
	// minio-go takes a web server's 404 for a missing object, and its page for an empty listing.
	needsXML := q.Method == http.MethodGet && r.StatusCode <= http.StatusNotFound ||
		q.Method != http.MethodHead && r.StatusCode == http.StatusNotFound
	if len(document) == maxDocument || needsXML && !isXML(document) {
		return nil, errNotS3
	}
	if r.StatusCode/100 == 2 && isError(document) {
		r.StatusCode, r.Status = http.StatusBadRequest, "400 Bad Request"
	}
	r.Body = io.NopCloser(bytes.NewReader(document))
	return r, nil
}

func isError(document []byte) bool {
	return len(document) > 0 && xml.Unmarshal(document, new(minio.ErrorResponse)) == nil // by the root's name
}

func isXML(document []byte) bool {
	head := bytes.ToLower(bytes.TrimLeft(document[:min(len(document), 512)], "\ufeff \t\r\n"))
	return bytes.HasPrefix(head, []byte("<")) && !bytes.Contains(head, []byte("<html")) &&
		!bytes.Contains(head, []byte("<!doctype"))
}
