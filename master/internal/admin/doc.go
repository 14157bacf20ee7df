// Package admin serves the Admin service, which the command line uses, and carries out the
// operator's commands.
//
// A call passes three steps:
//
//  1. The interceptors check the caller's right (rights.go). The control socket and other masters
//     may make every call. Other members may make only the calls in openToMembers, and a
//     server's machine takes snapshots only with a key. Clients of further volumes may make only
//     the calls in openToFurtherVolumes.
//  2. Service (service.go) answers from this master's state, or finds the leader. A master that
//     does not lead forwards the call, at most once (forward.go).
//  3. Leader does the work during one term: settings.go, drain.go, remove.go,
//     volumes.go. Package access makes tokens and replaces the authority, package snapshots manages
//     snapshots, and package report gathers the status.
//
// backup.go writes and opens backups of the masters' state. hold.go tells the leader of them, so
// that the chunks of the newest backups stay. offsite_run.go gives a run of package offsite its
// lock, the state, and the places of the chunks.
//
// The package has no goroutines and no locks of its own.
package admin
