package bucket

import (
	"cmp"
	"context"
	"net/url"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"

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
	Region    string // "": ask the server; a region in Amazon's host comes first
	Style     string // "virtual": the bucket is a part of the host; "path"; "" or "auto": by the provider

	AccessKey, SecretKey, SessionToken string

	StorageClass string           // "": the bucket's default
	Limit        *offsite.Limiter // for bytes sent; may be nil
	Warn         func(string)     // may be nil
}

type bucket struct {
	Config
	client    *minio.Core
	transport *transport
	line      *offsite.Line
	slowTurn  chan struct{} // holds a token while a slow download has its turn
	scheme    string
	isVirtual bool

	amazon     string // the domain of Amazon's ordinary hosts, if Host is one
	hostRegion string // the region in such a host

	hasWorked    atomic.Bool // the server has accepted a request
	hasFiles     atomic.Bool // the server has listed a file
	isElsewhere  atomic.Bool // Amazon has the bucket in Region, and not in hostRegion
	triedLock    atomic.Bool // the server has passed tryVersions with a lock, or is at it
	isSlow       atomic.Bool // a file has missed wholeTime
	refusesParts atomic.Bool
	warnOnce     sync.Once
}

var amazonHost = regexp.MustCompile(
	`^s3(?:[.-](?:dualstack\.)?([a-z]{2}(?:-[a-z]+)+-\d+))?(\.amazonaws\.com(?:\.cn)?)(?::443)?$`)

// New returns the destination in a bucket. It makes no request. Kind Invalid.
func New(c Config) (offsite.Destination, error) {
	b := &bucket{Config: c, line: offsite.NewLine(c.Limit), slowTurn: make(chan struct{}, 1), scheme: "https"}
	b.transport = newTransport(b)
	if c.PlainHTTP {
		b.scheme = "http"
	}
	if m := amazonHost.FindStringSubmatch(c.Host); m != nil {
		b.hostRegion, b.amazon = m[1], m[2]
	}
	switch c.Style {
	case "", "auto":
		b.isVirtual = s3utils.IsVirtualHostSupported(url.URL{Scheme: b.scheme, Host: c.Host}, c.Bucket)
	case "virtual", "path":
		b.isVirtual = c.Style == "virtual"
	default:
		return nil, lcfs.Errorf(op, lcfs.Invalid, "there is no addressing style %.20q", c.Style).
			WithRemedy("set AWS_S3_ADDRESSING_STYLE to virtual, path or auto")
	}
	options := &minio.Options{Secure: !c.PlainHTTP, Region: cmp.Or(c.Region, b.hostRegion), Transport: b.transport,
		Creds: credentials.NewStaticV4(c.AccessKey, c.SecretKey, c.SessionToken), MaxRetries: 1,
		BucketLookup: minio.BucketLookupPath}
	if b.isVirtual {
		options.BucketLookup = minio.BucketLookupDNS
	}
	err := s3utils.CheckValidBucketName(c.Bucket)
	if err == nil {
		b.client, err = minio.NewCore(c.Host, options)
	}
	if err != nil {
		return nil, lcfs.E(op, lcfs.Invalid, err).WithRemedy(checkAddress)
	}
	return b, nil
}

// locate returns the host for requests, and the region for their signature.
func (b *bucket) locate(ctx context.Context) (host, region string, err error) {
	host, region = b.Host, b.hostRegion
	if region == "" || b.isElsewhere.Load() {
		// Only the first call makes a request, and only without a Region.
		if region, err = b.client.GetBucketLocation(ctx, b.Bucket); b.amazon != "" {
			host = "s3." + region + b.amazon
		}
	}
	if b.isVirtual {
		host = b.Bucket + "." + host
	}
	return strings.TrimSuffix(host, map[bool]string{true: ":80", false: ":443"}[b.PlainHTTP]), region, err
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
