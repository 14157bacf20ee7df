// Package slots compresses the blocks of a file so that a read still finds each block without an
// index.
//
// # Format
//
// All blocks of a compressed extent get a slot of one size, a multiple of Step. Block i therefore
// lies at a fixed distance from the first one, and an extent can be sliced, cloned and joined like
// a plain one. A slot holds the length of a zstd frame (u16), the frame, and zeros. A last block
// that fits into its slot is stored as it is. The mount seals a slot like a plain block, with codec
// 1 in the associated data.
//
// Pack divides the blocks of a write into pieces, each with its own slot size or without
// compression. Each piece becomes an extent, and an extent costs a row on every master. So a new
// piece must save extentPrice, and a compressed piece an eighth of its bytes.
//
// # Who decides
//
// Slot sizes tell the servers something about the content. So the rules stand in the keyring, which
// the volume's root key signs (keys.CompressionRule). A rule names a directory by its FID. The
// mount finds the rule of a file along names and parents that it has verified, and never by the
// project number, which the masters set (fs/internal/metadata). In doubt it writes plain bytes.
//
// # Failures
//
//   - A damaged slot fails its seal, and the read tries another replica.
//   - A bad frame has passed its seal, so a member wrote it. Expand fails, and no replica is
//     blamed. Expand decodes only a frame with one block, and so never more than 32 KiB.
//   - A process dies while it compresses: the next one inherits the plain bytes.
//
// All functions are safe for concurrent use.
//
// # Bytes that stay plain
//
// After three blocks that do not shrink, Pack tries only every sixteenth, so it may miss 480 KiB of
// text. A mount that joins small extents compresses them only if the rule is on, and all were
// written under it. Otherwise they become plain; but if three quarters of the bytes are compressed,
// the compressed extents above 2 KiB stay as they are.
package slots
