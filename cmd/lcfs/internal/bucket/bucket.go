package bucket

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"io"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"

	"lcfs/internal/offsite"
	"lcfs/pkg/lcfs"
)

// Config says where a destination is, and how to sign requests to it.
type Config struct {
	Host      string // with an optional port
	PlainHTTP bool
	Bucket    string
	Prefix    string // of all names; empty, or with a slash at its end
	Region    string // "": ask the server

	AccessKey, SecretKey, SessionToken string

	Limit *offsite.Limiter // for bytes sent; may be nil
}

type bucket struct {
	Config
	client    *minio.Core
	transport *transport
	hasWorked atomic.Bool // the server has accepted a request
	hasLocked atomic.Bool // the server has confirmed a lock
}

// New returns the destination in a bucket. It makes no request. Kind Invalid.
func New(c Config) (offsite.Destination, error) {
	b := &bucket{Config: c}
	b.transport = newTransport(b)
	err := s3utils.CheckValidBucketName(c.Bucket)
	if err == nil {
		b.client, err = minio.NewCore(c.Host, &minio.Options{Secure: !c.PlainHTTP, Region: c.Region,
			Creds:     credentials.NewStaticV4(c.AccessKey, c.SecretKey, c.SessionToken),
			Transport: b.transport, MaxRetries: 1})
	}
	if err != nil {
		return nil, lcfs.E(op, lcfs.Invalid, err).WithRemedy(checkAddress)
	}
	return b, nil
}

func (b *bucket) Put(ctx context.Context, name string, body *io.SectionReader, lockUntil time.Time) error {
	sum := md5.New()
	if _, err := io.Copy(sum, io.NewSectionReader(body, 0, body.Size())); err != nil {
		return err
	}
	// The signature covers Content-MD5, so a pass of SHA-256 would add nothing.
	options := minio.PutObjectOptions{DisableContentSha256: true}
	if !lockUntil.IsZero() {
		options.Mode, options.RetainUntilDate = minio.Compliance, roundUp(lockUntil)
	}
	err := b.retry(ctx, "write "+name, func() error {
		from := &loan{from: io.NewSectionReader(body, 0, body.Size())}
		defer from.end()
		_, err := b.client.PutObject(ctx, b.Bucket, b.Prefix+name, b.Limit.Pace(ctx, from), body.Size(),
			base64.StdEncoding.EncodeToString(sum.Sum(nil)), "", options)
		return err
	})
	if err != nil || lockUntil.IsZero() || b.hasLocked.Load() {
		return err
	}
	return b.confirmLock(ctx, name, lockUntil) // a server may ignore headers that it does not know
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

// roundUp rounds to the whole seconds that a lock's header can express.
func roundUp(t time.Time) time.Time { return t.Add(time.Second - 1).Truncate(time.Second).UTC() }

func (b *bucket) Lock(ctx context.Context, name string, until time.Time) error {
	err := b.retry(ctx, "lock "+name, func() error {
		return b.client.PutObjectRetention(ctx, b.Bucket, b.Prefix+name,
			minio.PutObjectRetentionOptions{Mode: new(minio.Compliance), RetainUntilDate: new(roundUp(until))})
	})
	if err != nil && lcfs.KindOf(err) != lcfs.Unavailable && b.confirmLock(ctx, name, until) == nil {
		return nil // the server has refused to shorten a longer lock
	}
	return err
}

// confirmLock returns an error unless a file is locked until then.
func (b *bucket) confirmLock(ctx context.Context, name string, until time.Time) error {
	return b.retry(ctx, "show the lock of "+name, func() error {
		// not GetObjectRetention, whose XML differs between servers
		info, err := b.client.StatObject(ctx, b.Bucket, b.Prefix+name, minio.StatObjectOptions{})
		if err != nil {
			return err
		}
		end, _ := time.Parse(time.RFC3339, info.Metadata.Get("X-Amz-Object-Lock-Retain-Until-Date"))
		if info.Metadata.Get("X-Amz-Object-Lock-Mode") != string(minio.Compliance) || end.Before(until) {
			return lcfs.Errorf(op, lcfs.Unsupported, "%s shows no object lock on %s", b.Host, name).
				WithRemedy("give the credentials the right s3:GetObjectRetention, or leave out --lock")
		}
		b.hasLocked.Store(true)
		return nil
	})
}

func (b *bucket) List(ctx context.Context, folder string, f func(offsite.File) error) error {
	return b.list(ctx, folder, false, f)
}

func (b *bucket) ListVersions(ctx context.Context, prefix string, f func(offsite.File) error) error {
	return b.list(ctx, prefix, true, f)
}

// list needs no retry: the transport repeats the request for a page.
func (b *bucket) list(ctx context.Context, prefix string, versions bool, f func(offsite.File) error) error {
	begun := false
	for o := range b.client.ListObjectsIter(ctx, b.Bucket,
		minio.ListObjectsOptions{Prefix: b.Prefix + prefix, Recursive: true, WithVersions: versions}) {
		if ctx.Err() != nil || versions && !begun && hidesVersions(o.Err) {
			break
		}
		if o.Err != nil {
			return b.explainError("list "+prefix, o.Err)
		}
		begun = true
		// Web consoles show an empty object with a slash at its end as a folder.
		if !strings.HasPrefix(o.Key, b.Prefix+prefix) || strings.HasSuffix(o.Key, "/") ||
			versions && (o.IsLatest || o.IsDeleteMarker) {
			continue
		}
		file := offsite.File{Name: o.Key[len(b.Prefix):], Version: o.VersionID, Size: o.Size, Modified: o.LastModified}
		if err := f(file); err != nil {
			return err
		}
	}
	return ctx.Err() // minio-go ends a cancelled listing as if it were complete
}

func (b *bucket) Delete(ctx context.Context, name string) error {
	err := b.retry(ctx, "delete "+name, func() error {
		return b.client.RemoveObject(ctx, b.Bucket, b.Prefix+name, minio.RemoveObjectOptions{})
	})
	if lcfs.KindOf(err) == lcfs.NotFound {
		return nil
	}
	return err
}

// Sync has nothing to do, as S3 answers only once a change is durable.
func (b *bucket) Sync(context.Context) error { return nil }
