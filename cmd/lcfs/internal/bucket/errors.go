package bucket

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
)

const (
	op           = "use the bucket"
	checkAddress = "check the address, which has the form s3://HOST/BUCKET/PREFIX"
	askProvider  = "see the server's log, or its provider's manual"
	maxMessage   = 200 // characters of a server's message
	maxPause     = 15 * time.Second
	unknownTries = 4 // for a refusal that lcfs does not know

	statusClientClosed = 499 // Traefik's answer to an upload that takes too long
)

// patience says when a call gives up.
type patience struct {
	silence time.Duration // ends a connection
	retries time.Duration // counts from the first fault of a call
	tries   int           // at least, as one upload may take longer than that
}

var (
	hasty   = patience{silence: 6 * time.Second, retries: time.Second}
	patient = patience{silence: time.Minute, retries: 5 * time.Minute, tries: 5}
)

func (b *bucket) patience() patience {
	if b.hasWorked.Load() {
		return patient
	}
	return hasty
}

// retry calls try until it succeeds, or fails for good. action is for the error: "write NAME".
func (b *bucket) retry(ctx context.Context, action string, try func() error) error {
	var firstFault time.Time
	for n, pause := 1, 100*time.Millisecond; ; n, pause = n+1, min(2*pause, maxPause) {
		err := try()
		if err == nil || answerIn(err).Code == "NoSuchKey" {
			b.hasWorked.Store(true)
		}
		if err == nil {
			return nil
		}
		firstFault = cmp.Or(firstFault, time.Now())
		if p := b.patience(); !b.mayPass(err, n) || n >= p.tries && time.Since(firstFault) >= p.retries ||
			wait.Sleep(ctx, pause/2+rand.N(pause)) != nil {
			return cmp.Or(ctx.Err(), b.explainError(action, err))
		}
	}
}

// answerIn returns the server's refusal in err, or the zero value.
func answerIn(err error) minio.ErrorResponse {
	answer, _ := errors.AsType[minio.ErrorResponse](err)
	return answer
}

func hasType[E error](err error) bool {
	_, ok := errors.AsType[E](err)
	return ok
}

func isSilence(err error) bool {
	e, ok := errors.AsType[*net.OpError](err)
	return ok && e.Timeout() || errors.Is(err, context.DeadlineExceeded)
}

func isBusy(status int) bool {
	return status == http.StatusRequestTimeout || status == http.StatusTooManyRequests ||
		status == statusClientClosed ||
		status >= 500 && status != http.StatusNotImplemented && status != http.StatusInsufficientStorage
}

// isFull knows the words of several servers, as S3 itself is never full.
func isFull(a minio.ErrorResponse) bool {
	return a.StatusCode == http.StatusInsufficientStorage || strings.Contains(a.Code, "QuotaExceeded") ||
		mentions(a, "storage cap") || mentions(a, "no space left")
}

func mentions(a minio.ErrorResponse, words string) bool {
	return strings.Contains(strings.ToLower(a.Code+" "+a.Message), words)
}

// isPassing reports whether an answer names a fault that goes by. The status may have been 200.
func isPassing(a minio.ErrorResponse) bool {
	switch a.Code {
	case "RequestTimeout", "BadDigest", "IncompleteBody", "OperationAborted", "InternalError", "SlowDown",
		"ServiceUnavailable":
		return !isFull(a)
	}
	return isBusy(a.StatusCode) && !isFull(a)
}

// isUnknown reports whether explainAnswer has no remedy of its own for an answer.
func isUnknown(a minio.ErrorResponse) bool {
	_, _, remedy := new(bucket).explainAnswer(a)
	return remedy == askProvider
}

// mayPass reports whether a repetition may cure the fault of the nth try.
func (b *bucket) mayPass(err error, n int) bool {
	if a := answerIn(err); a.Code != "" {
		return isPassing(a) || isUnknown(a) && n < unknownTries
	}
	return !hasType[*lcfs.Error](err) && (b.hasWorked.Load() || !isSilence(err))
}

// explainError gives a fault its Kind and its remedy. The text has no credentials, even if the
// server repeats them: it goes to the masters.
func (b *bucket) explainError(action string, err error) error {
	if explained, ok := errors.AsType[*lcfs.Error](err); ok {
		return explained
	}
	a := answerIn(err)
	if cut, ok := errors.AsType[*cutError](err); ok {
		return lcfs.Errorf(op, lcfs.Unavailable, "%s does not %s: it ends an upload after %.0fs (%s), and the line "+
			"does not send %d KiB in that time", b.Host, action, cut.after.Seconds(),
			b.cleanText(cmp.Or(a.Code, "the connection breaks")), cut.bytes>>10).
			WithRemedy("raise --limit, or the time that the server or its proxy allows for a request")
	}
	if a.Code == "" {
		why, remedy := b.explainConnection(err)
		return lcfs.Errorf(op, lcfs.Unavailable, "%s %s", b.Host, why).WithRemedy("%s", remedy)
	}
	kind, why, remedy := b.explainAnswer(a)
	return lcfs.Errorf(op, kind, "%s does not %s: %s (%s)", b.Host, action, why, b.cleanText(a.Code)).
		WithRemedy("%s", remedy)
}

func (b *bucket) cleanText(text string) string {
	for _, secret := range []string{b.SessionToken, b.SecretKey, b.AccessKey} {
		if secret != "" {
			text = strings.ReplaceAll(text, secret, "…")
		}
	}
	return fmt.Sprintf("%.*s", maxMessage, strings.TrimSuffix(text, "."))
}

func (b *bucket) explainConnection(err error) (why, remedy string) {
	const checkLine = "check the address and its port, that the server runs, and the network"
	if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err
	}
	switch {
	case hasType[*net.DNSError](err):
		return "is not a known host", checkAddress
	case hasType[*tls.CertificateVerificationError](err):
		return "is not trusted: " + b.cleanText(err.Error()),
			"check the host's name and this machine's clock, or add the server's authority to this machine's certificates"
	case hasType[tls.RecordHeaderError](err), errors.Is(err, http.ErrSchemeMismatch):
		return "does not speak TLS", "check the port, or write s3+http:// for a server without TLS"
	case errors.Is(err, errNotS3):
		return "does not answer like an S3 server", "check the host and the port, and write s3:// for a server with TLS"
	case isSilence(err):
		return "does not answer", checkLine
	}
	return "cannot be reached: " + b.cleanText(err.Error()), checkLine
}

func (b *bucket) explainAnswer(a minio.ErrorResponse) (kind lcfs.Kind, why, remedy string) {
	switch a.Code {
	case "NoSuchKey", "NoSuchVersion":
		return lcfs.NotFound, "the file is missing", "'lcfs offsite check' shows which copies are whole"
	case "NoSuchBucket", "InvalidBucketName":
		return lcfs.Unavailable, "there is no bucket " + b.Bucket, "create the bucket, or " + checkAddress
	case "InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidToken", "ExpiredToken":
		return lcfs.AccessDenied, "the credentials are wrong or have expired",
			"set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY; 'lcfs offsite add' replaces saved credentials"
	case "RequestTimeTooSkewed":
		return lcfs.AccessDenied, "its clock differs from this machine's", "set the clock: see 'timedatectl'"
	case "AuthorizationHeaderMalformed", "InvalidRegion", "PermanentRedirect", "TemporaryRedirect":
		return lcfs.Unavailable, "the bucket is in another region",
			"set AWS_REGION to " + cmp.Or(b.cleanText(a.Region), "that region") + ", and use that region's host"
	case "InvalidStorageClass":
		return lcfs.Unsupported, "it has no storage class " + b.StorageClass, "give 'lcfs offsite add' another --storage-class"
	case "InvalidObjectState":
		return lcfs.AccessDenied, "the file is in an archive",
			"move the files to a storage class that can be read at once"
	}
	why = cmp.Or(b.cleanText(a.Message), "it gives no reason")
	switch {
	case isFull(a):
		return lcfs.NoSpace, "the bucket is full", "raise its quota, or make room on its server"
	case a.StatusCode == http.StatusRequestEntityTooLarge:
		return lcfs.Unsupported, "the request is too large", "let the server and its proxy accept requests of 6 MiB"
	case mentions(a, "virtual host"), mentions(a, "virtual-host"), mentions(a, "pathstyle"):
		return lcfs.Unsupported, why, "set AWS_S3_ADDRESSING_STYLE to virtual"
	case mentions(a, "cap exceeded"), mentions(a, "cap is exceeded"):
		return lcfs.AccessDenied, why, "raise the cap in the provider's account, or wait until it begins anew"
	case a.StatusCode == http.StatusForbidden, a.StatusCode == http.StatusUnauthorized, a.Code == "AccessDenied":
		return lcfs.AccessDenied, why, "check the credentials, and give them the policy in docs/reference/offsite.md"
	case mentions(a, "objectlock"), mentions(a, "object lock"):
		return lcfs.Unsupported, "the bucket has no object lock", "create a bucket with object lock, or leave out --lock"
	case a.StatusCode == http.StatusNotImplemented:
		return lcfs.Unsupported, why, "leave out --lock, or choose another server"
	case isPassing(a):
		return lcfs.Unavailable, why, "try again later, or see the server's log"
	}
	return lcfs.AccessDenied, why, askProvider
}
