// Package undo tests 'lcfs undo' through real mounts of three members: laptop does the damage, and
// alice and bob work beside it.
package undo
