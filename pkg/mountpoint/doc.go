// Package mountpoint finds the filesystem on which a path lies. Its users note a directory's mount
// point, so that they later do not take the bare mount point of an absent disk for an empty disk.
package mountpoint
