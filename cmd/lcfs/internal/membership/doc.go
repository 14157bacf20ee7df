// Package membership keeps this machine's identity and keys for each cluster that it has joined for
// mounts. It reads tokens, joins, and finds the membership that belongs to a list of masters.
//
// A membership is a directory STATE-DIR/CLUSTER-ID:
//
//	identity.pem  the certificate; written last, so a directory with this file is complete
//	volume.key    this machine's keys for the volume; joining again keeps them
//	keyring       the last keyring that this machine saw
//	owners        a person's view of owners, or the maps of the join; missing: the volume's ids
//	unsent/       changes that mounts could not send before their end
//	masters       the masters' addresses
//	joined        exists if the machine joined with a token
//	invited       exists if the machine has answered an invitation
//	mount-points  where the machine has accepted an invitation, or has mounted its own cluster
//	data-dir      the data directory, if the cluster is a mount's own
//	disk-*        the filesystem of that directory, for each path at which it was mounted
//
// With a passphrase, 'cluster create' also leaves lcfs-recovery.txt there, for a person to take.
//
// A further volume has the state directory STATE-DIR/volumes/NAME. If a new volume takes the name,
// the old membership moves into a directory earlier-* there.
package membership
