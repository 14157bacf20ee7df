package bucket

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"

	"lcfs/internal/offsite"
	"lcfs/pkg/lcfs"
)

const (
	leastPart = 5 << 20 // bytes that S3 wants in each part but the last: 26 s at 200 KiB/s
	maxParts  = 10_000

	// wholeTime is the longest time for a file in one request. Two such requests fit into the
	// window, so the line finds out if more connections carry more.
	wholeTime = offsite.LineTime / 2
	abortTime = 2 * time.Second
)

// upload is one call of put.
type upload struct {
	*bucket
	name    string
	body    *io.SectionReader
	sum     string
	options minio.PutObjectOptions
	turn    *offsite.Turn

	id       string // of the multipart upload that is under way, or ""
	partSize int64  // one for all parts, as some providers demand
	parts    []minio.CompletePart

	wasCut, wasRefused, isDone bool
	version                    string // of the finished file, if the server names it
}

func (b *bucket) Put(ctx context.Context, name string, body *io.SectionReader, lockUntil time.Time) error {
	if !lockUntil.IsZero() && b.triedLock.CompareAndSwap(false, true) {
		if _, err := b.tryVersions(ctx, true, false); err != nil {
			b.triedLock.Store(false)
			return err
		}
	}
	_, err := b.put(ctx, name, body, lockUntil)
	return err
}

// put returns the new version, or "" if the server names none.
func (b *bucket) put(ctx context.Context, name string, body *io.SectionReader, lockUntil time.Time) (string, error) {
	// The signature covers Content-MD5, so a pass of SHA-256 would add nothing.
	u := &upload{bucket: b, name: name, body: body, options: minio.PutObjectOptions{DisableContentSha256: true}}
	if !lockUntil.IsZero() {
		u.options.Mode, u.options.RetainUntilDate = minio.Compliance, roundUp(lockUntil)
	}
	if strings.Contains(name, "/") { // each run replaces the files at the top, which other classes charge for
		u.options.StorageClass = b.StorageClass
	}
	var err error
	if u.sum, err = sumOf(body); err != nil {
		return "", err
	}
	u.turn = b.line.Begin()
	defer u.turn.End()
	defer u.abort(ctx)
	for !u.isDone && err == nil { // each step has the whole patience
		var fault error
		err = b.retry(ctx, "write "+name, func() error {
			fault = u.advance(ctx)
			return fault
		})
		if err != nil && ctx.Err() == nil && u.beginAnew(ctx, fault) {
			err = nil
		}
	}
	return u.version, err
}

func sumOf(body *io.SectionReader) (string, error) {
	sum := md5.New()
	_, err := io.Copy(sum, io.NewSectionReader(body, 0, body.Size()))
	return base64.StdEncoding.EncodeToString(sum.Sum(nil)), err
}

// advance sends the whole file, or takes the next step of a multipart upload.
func (u *upload) advance(ctx context.Context) error {
	if u.id == "" {
		return u.begin(ctx)
	}
	sent := int64(len(u.parts)) * u.partSize
	if sent >= u.body.Size() {
		return u.complete(ctx)
	}
	err := u.sendPart(ctx, io.NewSectionReader(u.body, sent, min(u.partSize, u.body.Size()-sent)))
	if hasType[*cutError](err) && u.partSize > u.choosePartSize(0) { // the line has become slower
		u.wasCut = true
		u.abort(ctx)
		return nil
	}
	return err
}

// beginAnew reports whether the upload goes on after a step has failed for good. A server that
// refuses parts gets whole files; if it has another reason, that request reports it.
func (u *upload) beginAnew(ctx context.Context, fault error) bool {
	switch a := answerIn(fault); {
	case a.StatusCode == http.StatusRequestEntityTooLarge && u.partSize > u.choosePartSize(0) && !u.wasCut &&
		!u.refusesParts.Load(): // a proxy limits the size
		u.isSlow.Store(true)
		u.wasCut = true
		u.abort(ctx)
		return true
	case u.partSize >= u.body.Size() || a.Code == "" || isFull(a) || hasType[*cutError](fault):
		return false
	case u.id == "" || u.wasRefused:
		u.refusesParts.Store(true)
	case isPassing(a):
		return false
	}
	// If the answer to the last step was lost, its repetition finds no upload.
	u.wasRefused = true
	u.abort(ctx)
	return true
}

func (u *upload) choosePartSize(window int64) int64 {
	return max(window/2, leastPart, u.body.Size()/maxParts+1)
}

// begin sends the file whole if that takes at most wholeTime, and otherwise begins a multipart
// upload. Until a file has missed that time, begin tries each one: so a fast line needs no parts.
func (u *upload) begin(ctx context.Context) error {
	size, isTrial := u.body.Size(), false
	err := u.turn.Send(ctx, func(window int64) int64 {
		if u.wasCut {
			window = 0
		}
		u.partSize = u.choosePartSize(window)
		fits := size <= u.partSize || u.refusesParts.Load()
		if isTrial = !fits && !u.isSlow.Load() && u.line.MayHold(2*size); fits || isTrial {
			u.partSize = size
		}
		return u.partSize
	}, func() error {
		if u.partSize < size {
			return errNeedsParts
		}
		return u.sendWhole(ctx, isTrial)
	})
	switch u.isDone = err == nil; {
	case errors.Is(err, errMissedTrial):
		u.isSlow.Store(true)
		return nil
	case !errors.Is(err, errNeedsParts):
		return err
	}
	u.parts = nil
	u.id, err = u.client.NewMultipartUpload(ctx, u.Bucket, u.Prefix+u.name, u.options)
	if u.id == "" && answerIn(err).Code == "" && !hasType[*url.Error](err) { // a success without an id
		return minio.ErrorResponse{StatusCode: http.StatusNotImplemented, Code: "NotImplemented"}
	}
	return err
}

var (
	errNeedsParts  = errors.New("the file needs parts")
	errMissedTrial = errors.New("the line is too slow for the whole file")
)

func (u *upload) sendWhole(ctx context.Context, isTrial bool) error {
	if isTrial {
		var cancel func()
		ctx, cancel = context.WithTimeoutCause(ctx, wholeTime, errMissedTrial)
		defer cancel()
	}
	err := u.lend(ctx, u.body, func(from io.Reader) error {
		info, err := u.client.PutObject(ctx, u.Bucket, u.Prefix+u.name, from, u.body.Size(), u.sum, "", u.options)
		u.version = info.VersionID
		return err
	})
	if err != nil && errors.Is(context.Cause(ctx), errMissedTrial) {
		return errMissedTrial
	}
	return err
}

func (u *upload) sendPart(ctx context.Context, part *io.SectionReader) error {
	sum, err := sumOf(part)
	if err != nil {
		return lcfs.E(op, lcfs.KindOf(err), err)
	}
	return u.turn.Send(ctx, func(int64) int64 { return part.Size() }, func() error {
		return u.lend(ctx, part, func(from io.Reader) error {
			n := len(u.parts) + 1
			p, err := u.client.PutObjectPart(ctx, u.Bucket, u.Prefix+u.name, u.id, n, from, part.Size(),
				minio.PutObjectPartOptions{Md5Base64: sum, DisableContentSha256: true})
			if err == nil {
				u.parts = append(u.parts, minio.CompletePart{PartNumber: n, ETag: p.ETag})
			}
			return err
		})
	})
}

func (u *upload) complete(ctx context.Context) error {
	u.turn.End() // the server may take long to join the parts
	info, err := u.client.CompleteMultipartUpload(ctx, u.Bucket, u.Prefix+u.name, u.id, u.parts,
		minio.PutObjectOptions{})
	if err == nil {
		u.id, u.version, u.isDone = "", info.VersionID, true
	}
	return err
}

// abort frees the parts of an unfinished upload, also after Ctrl-C. If the credentials may not do
// so, the bucket's lifecycle rule has to.
func (u *upload) abort(ctx context.Context) {
	if u.id != "" {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTime)
		defer cancel()
		_ = u.client.AbortMultipartUpload(ctx, u.Bucket, u.Prefix+u.name, u.id)
		u.id = ""
	}
}

// cutError is the fault of a request that has sent bytes for a long time.
type cutError struct {
	error
	bytes int64
	after time.Duration
}

func (e *cutError) Unwrap() error { return e.error }

// lend calls send with a paced reader of body.
func (u *upload) lend(ctx context.Context, body *io.SectionReader, send func(io.Reader) error) error {
	from, began := &loan{from: io.NewSectionReader(body, 0, body.Size())}, time.Now()
	defer from.end()
	err := send(u.Limit.Pace(ctx, from))
	// Proxies end a long request by a reset, or with a status such as 400, 408, 499 or 504.
	if a, took := answerIn(err), time.Since(began); err != nil && took > offsite.LineTime && !isSilence(err) &&
		(a.Code == "" || isPassing(a) || isUnknown(a)) {
		return &cutError{err, body.Size(), took}
	}
	return err
}

// loan lends a reader to net/http, which may go on reading after a request has failed. By then the
// caller of Put uses the bytes for something else.
type loan struct {
	mu   sync.Mutex
	from io.Reader
}

func (l *loan) Read(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.from.Read(p)
}

func (l *loan) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.from = strings.NewReader("")
}
