// Package fakemaster replaces the masters in tests of the mount's metadata. It keeps rows in
// memory, and applies commits with the code of the real masters (meta.Commit.Apply). A test can
// make it answer late and out of order, hold commands, refuse commits, and falsify answers.
//
// Each Conn has a goroutine that applies its commands in order; Close ends the goroutine.
package fakemaster
