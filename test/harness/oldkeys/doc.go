// Package oldkeys makes the keyrings of volumes that a release up to 0.4 has created. Masters of
// 0.6 serve a client without a key in such a volume.
package oldkeys
