// Package secrets holds the secrets that all masters of a cluster share: the certificate authority,
// the ticket key and the gossip key. It also seals them for storage in the state. The secrets
// outlive each leader. They change when the authority is replaced or a member leaves.
//
// The package has no goroutines and no locks: a Secrets value is immutable and is replaced whole.
package secrets
