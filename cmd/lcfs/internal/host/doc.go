// Package host prepares this machine's system for the services of lcfs. It knows nothing of
// clusters: `lcfs cluster` (servercmd/cluster.go) decides what to do, and in which order.
//
//   - settings.go changes settings of the services in the settings file, and keeps the rest of it.
//   - disk.go checks that a service can keep its data in a directory.
//   - erase.go deletes the files of a server, and no others.
//
// Every function can be repeated. Refusals have a remedy (lcfs.RemedyOf). The package has no
// goroutines and no locks.
package host
