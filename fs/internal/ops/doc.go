// Package ops has the operations of a mounted volume, free of FUSE: what POSIX says of look-up,
// create, rename, read, write and the rest, one file per family. Metadata operations are functions
// of a names.Tx; content goes through package filedata.
//
// Volume joins its parts: inodes (what there is), xattrs, openFiles (content, and when it is
// committed), heldLocks and defragmenter. What changes names, attributes and sizes is its own.
//
// The masters decide about locks. For a file whose locks programs use often, and no other mount
// does, heldLocks gets a lease and decides itself (locklease.go; package locks has the rules).
//
// The kernel checks permissions (default_permissions) and holds the locks of a directory or file
// that an operation changes, so the functions here check only what depends on the volume: what
// exists, of which type, what a name may be.
//
// Size and mtime of a file with data that is not committed yet are those that filedata tells
// (Pending); the record gets them with the commit that brings the data. So no size is ever
// committed without its bytes. Where others could look at the file meanwhile, its times are those
// of the commit (Written).
//
// Times: mtime and ctime as POSIX says; atime changes only when it is set (as with the mount option
// noatime).
package ops
