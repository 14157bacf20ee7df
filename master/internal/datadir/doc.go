// Package datadir creates, opens and locks the data directory of a master. The directory holds:
//
//	VERSION          "lcfs master 1", or 2 while sync-log counts
//	id               lcfs://CLUSTER/master/ID; a directory without this file counts as empty
//	identity.pem     the master's certificate and key (package pki)
//	masters.key      32 bytes, mode 0600: seals the CA, ticket and gossip keys in the state
//	genesis          those secrets, sealed, until the first command has put them into the state
//	masters          the addresses of the other masters when this one joined
//	log/             package consensus
//	state.db         package state
//	sync-log         package synclog; only in a local volume
//	backups/         package backups
//	parted-….backup  changes that this master had and the others lacked (master/diverged.go)
//	forget           marks the log and the state for removal, as the others have another state
//	replaced         names the successor, and keeps this master from serving (master/successor.go)
//	control.sock     the Admin service, mode 0600
//	page.pem         with --https: certificate and key of the dashboard; operators may replace it
//	lock             held with flock
//
// The package has no goroutines. The fields of an open Dir do not change.
package datadir
