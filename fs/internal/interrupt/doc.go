// Package interrupt keeps a signal from ending a call whose change may take effect. A program that
// gets EINTR repeats its call, so EINTR must mean that nothing has happened.
//
// Each request of the kernel has a Guard in its context. The operation and the signal race for it:
//
//   - Packages metadata and filedata call BeginChange before each change. It fails if the call is
//     interrupted, and the change is then not made.
//   - Package fusefs cancels the context only if TryInterrupt succeeds. It fails once a change has
//     begun, unless the operation has found that the change has no effect (WithdrawChange).
//
// So an operation needs no care for its waits after a change: only the end of the mount ends them.
// A context without a Guard, such as that of a Go program, ends whenever its owner says.
//
// The package has no goroutines and no locks.
package interrupt
