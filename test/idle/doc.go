// Package idle tests that an idle mount and an idle local volume rest, and that a rest breaks no
// promise.
//
// The tests run in virtual time, with all servers and mounts in the test's process. They count the
// wake-ups of all its goroutines, the messages on a laptop's link, and the changes on a disk. So a
// new loop that does not rest fails them, whichever timer it uses. No test may run in parallel.
package idle
