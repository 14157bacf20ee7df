package seal

// The labels of this package. They are part of the formats.
const (
	labelKey        = "lcfs/v1/key/"           // HKDF: purpose keys; the purpose follows
	labelCommitment = "lcfs/v1/key-commitment" // HMAC under K[d,e]: its commitment in the keyring
	labelChunk      = "lcfs/v1/chunk"          // HKDF: the key of one chunk
	labelBlock      = "lcfs/v1/block"          // associated data of a block
	labelName       = "lcfs/v1/name"           // SIV: the name of a dentry
	labelXattrName  = "lcfs/v1/xattr"          // SIV: the name of an extended attribute
	labelValue      = "lcfs/v1/value"          // SIV: an attribute's value, or a symlink's target
	labelWrap       = "lcfs/v1/wrap"           // SIV: a key under another
	labelItem       = "lcfs/v1/item"           // HMAC: one row's part in a digest
	labelInode      = "lcfs/v1/inode"          // HMAC: an inode's authenticator
	labelWindow     = "lcfs/v1/window"         // HMAC: a window's authenticator
	labelDentry     = "lcfs/v1/dentry"         // HMAC: a dentry's tag
	labelCommit     = "lcfs/v1/commit"         // HMAC: a chunk's length and root
)
