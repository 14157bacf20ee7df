package bucket

import (
	"cmp"
	"context"
	"crypto/rand"
	"io"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"lcfs/internal/offsite"
	"lcfs/pkg/lcfs"
)

// Versions says what a bucket does with a file that is overwritten.
type Versions string

// The values of Versions appear in JSON.
const (
	KeepsVersions Versions = "kept"
	NoVersions    Versions = "none"
	HidesVersions Versions = "hidden" // the credentials may not list or read them
)

// VersionRights are the rights without which a bucket hides its versions.
const VersionRights = "s3:ListBucketVersions and s3:GetObjectVersion"

// Try makes the requests of a run with a small file. So a missing right shows now, and not when
// the first lock has to be extended. With locks, Kind Unsupported unless the bucket proves them.
func Try(ctx context.Context, d offsite.Destination, locks bool) (Versions, error) {
	b, ok := d.(*bucket)
	if !ok {
		return NoVersions, d.Delete(ctx, offsite.PartialFolder+"test")
	}
	found, err := b.tryVersions(ctx, locks, locks)
	if err == nil && locks && found == HidesVersions {
		err = lcfs.Errorf(op, lcfs.AccessDenied, "%s does not show the locked version of a file", b.Host).
			WithRemedy("give the credentials the rights %s", VersionRights)
	}
	return found, err
}

// tryVersions overwrites a file, and reads its first version back: some servers store the headers
// of a lock, but keep no version. With deletes, it also asks the server to destroy that version.
func (b *bucket) tryVersions(ctx context.Context, locks, deletes bool) (found Versions, err error) {
	name, text := offsite.PartialFolder+"test-"+rand.Text(), rand.Text()
	var until time.Time
	if locks {
		until = time.Now().Add(20 * time.Minute) // S3's clock may be 15 minutes ahead
	}
	version, err := b.put(ctx, name, sectionOf(text), until)
	if err != nil {
		return "", err
	}
	defer func() { err = cmp.Or(err, b.Delete(ctx, name)) }()
	if locks {
		if err = b.confirmLock(ctx, name, until); err == nil {
			err = b.Lock(ctx, name, until.Add(time.Minute))
		}
	}
	if err == nil && b.StorageClass != "" { // an archive does not give the file back
		err = b.expectText(ctx, name, "", text)
	}
	if err == nil {
		_, err = b.put(ctx, name, sectionOf("\n"), time.Time{})
	}
	if err == nil {
		found, err = b.findVersion(ctx, name, version, text, deletes)
	}
	if err == nil && locks && found == NoVersions {
		err = lcfs.Errorf(op, lcfs.Unsupported, "%s accepts an object lock, but lets a locked file be destroyed", b.Host).
			WithRemedy("choose a server with versions and object lock, or leave out --lock")
	}
	return found, err
}

// findVersion looks for the first version of a file, as a reader does after an attack.
func (b *bucket) findVersion(ctx context.Context, name, version, text string, deletes bool) (Versions, error) {
	listed := ""
	isHidden, err := b.listVersions(ctx, name, func(f offsite.File) error {
		if f.Size == int64(len(text)) { // a repeated request may have left more versions
			listed = f.Version
		}
		return nil
	})
	switch {
	case err != nil:
		return "", err
	case isHidden:
		return HidesVersions, nil
	case listed == "":
		return NoVersions, nil
	}
	if version = cmp.Or(version, listed); deletes {
		_ = b.client.RemoveObject(ctx, b.Bucket, b.Prefix+name, minio.RemoveObjectOptions{VersionID: version})
	}
	switch err := b.expectText(ctx, name, version, text); lcfs.KindOf(err) {
	case lcfs.NotFound, lcfs.Corrupt:
		return NoVersions, nil
	case lcfs.AccessDenied:
		return HidesVersions, nil
	default:
		return KeepsVersions, err
	}
}

func sectionOf(text string) *io.SectionReader {
	return io.NewSectionReader(strings.NewReader(text), 0, int64(len(text)))
}

func (b *bucket) expectText(ctx context.Context, name, version, want string) error {
	in, err := b.Get(ctx, name, version, 0, int64(len(want)))
	if err != nil {
		return err
	}
	defer in.Close()
	got, err := io.ReadAll(in)
	if err == nil && string(got) != want {
		return lcfs.Errorf(op, lcfs.Corrupt, "%s gives other bytes back than it was sent", b.Host).
			WithRemedy("see the server's log")
	}
	return err
}

// roundUp rounds to the whole seconds that a lock's header can express.
func roundUp(t time.Time) time.Time { return t.Add(time.Second - 1).Truncate(time.Second).UTC() }

func (b *bucket) Lock(ctx context.Context, name string, until time.Time) error {
	return b.retry(ctx, "lock "+name, func() error {
		err := b.client.PutObjectRetention(ctx, b.Bucket, b.Prefix+name,
			minio.PutObjectRetentionOptions{Mode: new(minio.Compliance), RetainUntilDate: new(roundUp(until))})
		if a := answerIn(err); a.Code != "" && !isPassing(a) && b.confirmLock(ctx, name, until) == nil {
			return nil // the server has refused to shorten a longer lock
		}
		return err
	})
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
		return nil
	})
}
