// Package bucket is the offsite.Destination for S3. It uses only calls that every provider has:
// no multipart upload, no conditional write, and no checksum but Content-MD5. Its credentials are
// those of its Config; it asks no metadata service for others.
//
// # Patience
//
// Before a bucket's first good answer, a fault is probably a wrong address, and a call fails within
// seconds. Afterwards the fault is probably the line's, and a call tries for minutes (errors.go).
// Only silence is a timeout, as a large object on a slow line may take hours (transport.go). A
// broken download goes on at its offset, and a broken listing at its page.
//
// The only goroutines are those of idle connections, which end by themselves.
package bucket
