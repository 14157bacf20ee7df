package pki

import (
	"crypto/sha256"

	"lcfs/pkg/lcfs"
)

// These labels keep the purposes of a key apart. Under one key, no label is a prefix of another.
const (
	labelServerKey  = "lcfs/v1/server-key"
	labelTicket     = "lcfs/v1/ticket"
	labelLeader     = "lcfs/v1/leader"
	labelSuccession = "lcfs/v1/succession"
	labelPosition   = "lcfs/v1/log-position"
	labelGossip     = "lcfs/v1/gossip"
	labelPage       = "lcfs/v1/page"
	labelCapability = "lcfs/v1/capability"
	labelReceiptKey = "lcfs/v1/receipt-key"
	labelReceipt    = "lcfs/v1/receipt"
	labelToServer   = "lcfs/v1/frames-to-server"
	labelToClient   = "lcfs/v1/frames-to-client"
	labelJoinHash   = "lcfs/v1/join-secret"
	labelJoinSum    = "lcfs/v1/join-checksum"
	labelInvite     = "lcfs/v1/invite"
)

const maxMessage = 512 // bytes under one HMAC; the longest is a capability with a name of 63 bytes

// hmacSHA256 is HMAC-SHA256(key, msg) of RFC 2104 for short messages. It exists because crypto/hmac
// allocates six times for each new key, and here every message has its own.
func hmacSHA256(key *[32]byte, msg []byte) [32]byte {
	if len(msg) > maxMessage {
		panic("pki: message too long for hmac256")
	}
	var inner [sha256.BlockSize + maxMessage]byte
	var outer [sha256.BlockSize + sha256.Size]byte
	for i := range sha256.BlockSize {
		var k byte
		if i < len(key) {
			k = key[i]
		}
		inner[i], outer[i] = k^0x36, k^0x5c
	}
	n := copy(inner[sha256.BlockSize:], msg)
	sum := sha256.Sum256(inner[:sha256.BlockSize+n])
	copy(outer[sha256.BlockSize:], sum[:])
	return sha256.Sum256(outer[:])
}

func versionError(op string, got, want byte) error {
	return lcfs.Errorf(op, lcfs.VersionMismatch, "format %d, this lcfs knows %d", got, want)
}
