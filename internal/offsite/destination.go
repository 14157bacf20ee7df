package offsite

import (
	"context"
	"io"
	"slices"
	"time"
)

// Destination is a bucket or a directory. Names are relative, with slashes. All methods are safe
// for concurrent use, repeat a request after a passing fault, and give up on silence.
//
// Each error has a remedy. Three kinds show damage: NotFound, only for a file that is missing; IO
// if the medium has lost bytes; Corrupt if another program has encrypted the file. The others say
// nothing about the file, and keep the server's reason: AccessDenied and Unsupported for a refusal;
// NoSpace; Unavailable, also if the bucket or the directory itself is missing.
type Destination interface {
	// Put replaces a file in one step: a crash leaves no part of it under its name. Unless
	// lockUntil is zero, nobody can destroy the new version before then; Kind Unsupported if the
	// destination has no object lock. On a slow line, Put waits for the earlier calls (Line).
	Put(ctx context.Context, name string, body *io.SectionReader, lockUntil time.Time) error
	// Get reads length bytes from an offset, or fewer if the file ends before. length is positive.
	// The version "" is the present one. The reader returns io.EOF only at the true end, and an
	// error of Kind Unavailable if the connection breaks for good. Get reads the medium, and not
	// the page cache; see AllowCache.
	Get(ctx context.Context, name, version string, off, length int64) (io.ReadCloser, error)
	// List calls f for each file below a folder, such as "objects/", in any order and one at a
	// time. A missing folder is empty. List returns the first error of f.
	List(ctx context.Context, folder string, f func(File) error) error
	// ListVersions is like List, for the earlier versions of the files whose names begin with
	// prefix, also of deleted files. It lists nothing if the destination keeps no versions, or
	// does not show them to these credentials.
	ListVersions(ctx context.Context, prefix string, f func(File) error) error
	// Delete removes a file, but none of its versions. A missing file is no error.
	Delete(ctx context.Context, name string) error
	// Lock makes the object lock of a file's present version last at least until then.
	Lock(ctx context.Context, name string, until time.Time) error
	// Sync makes all finished calls of Put and Delete outlast a power cut, also those of a process
	// that has died.
	Sync(ctx context.Context) error
}

// PartialFolder is where a Destination may keep files during Put. Each run empties it.
const PartialFolder = "lcfs-partial/"

// ListOtherFiles returns files that a destination may have, to see whether it works at all.
func ListOtherFiles(name string) []string {
	names := append(withSpare(ledgerName), markerName, spareFolder+name)
	return slices.DeleteFunc(names, func(other string) bool { return other == name })
}

// File is an entry of a listing.
type File struct {
	Name     string // with its folder
	Version  string // only in ListVersions
	Size     int64
	Modified time.Time // by the destination's clock
}
