package bucket

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"lcfs/internal/offsite"
	"lcfs/pkg/lcfs"
)

// slowDownload is the rate in bytes per second below which large downloads take turns.
const slowDownload = 256 << 10

// download reads a range of an object, over as many connections as that takes.
type download struct {
	ctx           context.Context
	bucket        *bucket
	name, version string
	off, end      int64         // the bytes that are still to come
	etag          string        // of the first answer
	body          io.ReadCloser // nil between two connections

	slowAt  time.Time // from then on, the download is slow; zero if it takes no turn
	hasTurn bool
}

func (b *bucket) Get(ctx context.Context, name, version string, off, length int64) (io.ReadCloser, error) {
	d := &download{ctx: ctx, bucket: b, name: name, version: version,
		off: off, end: off + min(length, math.MaxInt64-off)}
	if err := d.retry(d.connect); err != nil {
		return nil, err
	}
	if length <= offsite.MaxObjectSize { // only a list has more, whose reader may open further files
		d.slowAt = time.Now().Add(offsite.LineTime)
	}
	return d, nil
}

// retry is bucket.retry, but notices a rotten file. Servers with checksums send no wrong bytes:
// they fail, or end the answer early, while they serve other files. That must last for about 25 s.
func (d *download) retry(try func() error) error {
	const firstProbe, lastProbe = 6, 9
	b, faults := d.bucket, 0
	return b.retry(d.ctx, "read "+d.name, func() error {
		err := try()
		// The first request of a command may be for a rotten file.
		if faults++; !mayBeRot(err) || (faults >= firstProbe || !b.hasWorked.Load()) && !d.readsOtherFile() {
			faults = 0
		}
		if faults < lastProbe {
			return err
		}
		return lcfs.Errorf(op, lcfs.IO, "%s serves other files, but cannot read %s", b.Host, d.name).
			WithRemedy("check the server's disks, and see its log")
	})
}

// mayBeRot also accepts what a proxy makes of an answer that ends early.
func mayBeRot(err error) bool {
	switch a := answerIn(err); a.StatusCode {
	case http.StatusInternalServerError, http.StatusBadGateway, http.StatusServiceUnavailable:
		return a.Code != "SlowDown"
	}
	return errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.EOF) ||
		err != nil && strings.Contains(err.Error(), "closed by foreign host") // minio-go's words for EOF
}

func (d *download) readsOtherFile() bool {
	for _, name := range offsite.ListOtherFiles(d.name) {
		other := &download{ctx: d.ctx, bucket: d.bucket, name: name, end: 1}
		err := other.connect()
		if err == nil {
			_, err = io.ReadFull(other.body, make([]byte, 1))
		}
		if other.disconnect(); err == nil {
			d.bucket.hasWorked.Store(true)
			return true
		}
	}
	return false
}

// awaitTurn lets slow downloads finish one after another, so that an interruption loses only one.
func (d *download) awaitTurn() error {
	if d.hasTurn || d.slowAt.IsZero() || d.end-d.off < leastPart || time.Now().Before(d.slowAt) {
		return nil
	}
	if len(d.bucket.slowTurn) > 0 {
		d.disconnect()
	}
	select {
	case d.bucket.slowTurn <- struct{}{}:
		d.hasTurn = true
		return nil
	case <-d.ctx.Done():
		return d.ctx.Err()
	}
}

// connect asks for the rest of the range.
func (d *download) connect() error {
	b, options := d.bucket, minio.GetObjectOptions{VersionID: d.version}
	options.Set("Range", fmt.Sprintf("bytes=%d-%d", d.off, d.end-1))
	body, info, header, err := b.client.GetObject(d.ctx, b.Bucket, b.Prefix+d.name, options)
	if answerIn(err).StatusCode == http.StatusRequestedRangeNotSatisfiable && d.etag == "" {
		d.end, d.body = d.off, http.NoBody // the object ends before the range
		return nil
	}
	switch {
	case answerIn(err).Code == "InvalidRequest" && mentions(answerIn(err), "encryption"):
		// Ransomware overwrites objects with SSE-C. Corrupt makes the caller try earlier versions.
		return lcfs.Errorf(op, lcfs.Corrupt, "another program has encrypted %s with its own key", d.name).
			WithRemedy("replace the credentials, and run 'lcfs offsite check'")
	case err != nil:
		return err
	case d.off > 0 && !strings.HasPrefix(header.Get("Content-Range"), fmt.Sprintf("bytes %d-", d.off)):
		body.Close()
		return lcfs.Errorf(op, lcfs.Unsupported, "%s does not send the wanted part of %s", b.Host, d.name).
			WithRemedy("check that no proxy drops the header Range")
	case d.etag != "" && info.ETag != d.etag:
		body.Close()
		return lcfs.Errorf(op, lcfs.Unavailable, "%s was replaced while it was read", d.name).WithRemedy("try again")
	}
	d.body, d.etag = body, info.ETag
	var first, last int64
	if _, err := fmt.Sscanf(header.Get("Content-Range"), "bytes %d-%d", &first, &last); err == nil {
		d.end = min(d.end-1, last) + 1
	} else if info.Size >= 0 {
		d.end = min(d.end, d.off+info.Size)
	}
	return nil
}

func (d *download) Read(p []byte) (n int, err error) {
	if d.off >= d.end {
		return 0, io.EOF
	}
	if err := d.awaitTurn(); err != nil {
		return 0, err
	}
	p = p[:min(int64(len(p)), d.end-d.off)]
	err = d.retry(func() (err error) {
		if d.body == nil {
			if err := d.connect(); err != nil {
				return err
			}
		}
		if n, err = d.body.Read(p); err != nil {
			d.disconnect()
		}
		if n > 0 {
			return nil
		}
		return err
	})
	if d.off += int64(n); !d.slowAt.IsZero() {
		d.slowAt = d.slowAt.Add(time.Duration(n) * time.Second / slowDownload)
	}
	return n, err
}

func (d *download) disconnect() {
	if d.body != nil {
		d.body.Close()
		d.body = nil
	}
}

func (d *download) Close() error {
	if d.disconnect(); d.hasTurn {
		d.hasTurn = false
		<-d.bucket.slowTurn
	}
	return nil
}
