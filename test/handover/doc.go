// Package handover checks that programs notice only a pause when the worker of a mount is replaced
// or dies. The tests use the real binary and real mounts.
//
//   - endure_test.go replaces and kills workers under the command in load, which checks each
//     result. `scripts/soak handover` runs these tests for minutes, and limits the pauses.
//   - killed_test.go kills a holder that waits in the kernel.
//   - once_test.go has the worker die at exact places in each kind of request.
//   - pause_test.go has things happen while no worker runs.
//   - release_test.go takes over a mount of the last release.
//
// Each test runs in its own process. A child process closes its parent's files when it starts, so
// it would wait for the paused mount of another test.
package handover
