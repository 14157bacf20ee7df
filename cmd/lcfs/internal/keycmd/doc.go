// Package keycmd has the commands key and format, which make, copy, share and change the keys of a
// volume.
package keycmd
