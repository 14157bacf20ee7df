// Package seal encrypts (seals) and decrypts (opens) all data that leaves a mount: blocks, names
// and values. It also computes the digests and authenticators by which a mount detects metadata
// that a master has withheld, mixed up or replayed. docs/internals/FORMATS.md has every
// construction byte by byte.
//
// Keys holds the purpose keys under one key K[d,e] of a volume (key domain d, key epoch e). Every
// input of HKDF, HMAC and AES-SIV begins with a label from labels.go. No label is a prefix of
// another, and all following parts but the last have a fixed width. So two uses never have the same
// input.
//
// The package does no I/O except for reading random bytes, starts no goroutine, and never logs. All
// types are safe for concurrent use. A failure to open or verify is an lcfs.Error of Kind Corrupt:
// use another replica or ask the master again, then report it.
//
// Sources: RFC 5297 (AES-SIV), RFC 5869 (HKDF), NIST SP 800-38D (GCM), RFC 8439
// (ChaCha20-Poly1305); Bellare and Micciancio, "A New Paradigm for Collision-free Hashing" (1997),
// on sums of hashes and why their value is kept secret.
package seal
