// Package filecmp compares the bytes of two files. Equal sizes and times of modification prove
// nothing, because a program may set the time back after a write.
package filecmp
