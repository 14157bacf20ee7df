// Package keys controls access to a volume's keys. The keyring lists the members; the masters store
// it and cannot forge it. An identity holds a mount's secret keys, and leaves its machine only as a
// recovery copy under a passphrase. Its File may have a passphrase, too.
//
// The volume's root key signs the keyring. The volume id is the hash of that key, and mounts pin
// it. Each key domain and epoch has an independent random key K[d,e]. Each slot of the keyring
// holds the newest keys in an age file for one recipient; these keys unwrap the keys of older
// epochs and inner domains. age does not authenticate the sender, so every key must also match its
// commitment in the signed keyring.
//
// The masters have no key. They accept only a keyring that follows on the present one (Succeeds).
// They give a session only to a mount that proves that it holds a slot (Claim).
//
// Rotate removes slots and begins an epoch whose key the removed members never get, so they cannot
// read data sealed from then on. Mounts seal the rows of older epochs again, one by one. When no
// old row is left, RetireEpochs makes mounts refuse such rows.
//
// A machine remembers the last keyring that it has trusted, and admits none that would take it back
// (Seen). It offers its own to masters that have gone back (InPlaceOf, Overtakes).
//
// The keyring also has the rules for compression (CompressionRule), which no master may change.
//
// Order of use: ParseKeyring, Verify, Seen.Admits, Keep, Unlock. Trust nothing in a keyring that
// has not passed Verify. A Keyring never changes, an Identity changes only in Format, and a Ring
// only in Renew. All three are safe for concurrent use.
//
// This is the only package that imports age. docs/internals/FORMATS.md has the layouts byte by
// byte.
package keys
