// Package bucket is the offsite.Destination for S3. It needs only calls that every provider has: no
// multipart upload, no conditional write, and no checksum but Content-MD5. Its credentials are
// those of its Config; it asks no metadata service for others.
//
// # Patience
//
// Before a bucket's first good answer, a fault is probably a wrong address, and a call fails within
// seconds. Afterwards the fault is probably the line's, and a call tries for minutes (errors.go).
// Only silence is a timeout, as a large object on a slow line may take hours (transport.go). A
// broken download goes on at its offset, a broken listing at its page, and a broken upload at its
// part.
//
// # Slow lines
//
// Proxies limit the time of a request, so uploads wait for their turn in an offsite.Line. A file
// that the line cannot send within seconds goes in parts (upload.go). A fast line needs no parts,
// and a server that refuses them gets whole files. The credentials may lack the rights to list and
// abort uploads, so no run resumes an upload, and a lifecycle rule frees abandoned parts.
// Large downloads begin together, and take turns once they prove slow (download.go).
//
// # Locks
//
// A server may accept a lock that it does not keep. Before its first locked file, a bucket
// overwrites a locked test file, and reads the locked version back (lock.go).
//
// The only goroutines are those of idle connections, which end by themselves.
package bucket
