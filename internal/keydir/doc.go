// Package keydir knows the files of a key directory, which commands and Go programs share: the
// volume's key, the last keyring, the treatment of owners and the masters' addresses. Package pki
// keeps the certificate there.
package keydir
