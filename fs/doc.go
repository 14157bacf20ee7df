// Package fs opens a volume, for a Go program or for a mount. A program reads and writes files by
// path through a [Root], and needs no FUSE. It needs a key directory: that of a mount, or a new one
// from these commands, on a master whose machine has made and mounted the volume:
//
//	lcfs token create --role client | lcfs key create DIR | xargs lcfs key add --label program
//
// This function writes a file, and reads it through io/fs, which it imports as iofs:
//
//	func greet(ctx context.Context, keyDir string) (err error) {
//		volume, err := fs.OpenKeyDir(ctx, keyDir, fs.Config{})
//		if err != nil {
//			return err
//		}
//		// Close makes all changes durable, so its error counts.
//		defer func() { err = errors.Join(err, volume.Close(ctx)) }()
//
//		root := volume.Root(ctx)
//		if err := root.WriteFile("hello.txt", []byte("hello\n"), 0o644); err != nil {
//			return err
//		}
//		text, err := iofs.ReadFile(root.FS(), "hello.txt")
//		fmt.Printf("%s", text)
//		return err
//	}
//
// [Volume.Files] has all operations of a mount, by inode number. [Volume.Mount] mounts the volume.
//
// # Parts
//
// The package joins the session with the masters, the metadata cache, the content of files and the
// kernel's FUSE protocol. Files checks arguments in place of the kernel (files*.go). Root also
// resolves paths and locks the inodes that a call changes (root*.go).
//
//	session ── metadata ── ops ── fusefs ── kernel
//	   └───────── filedata ─┘
//	                 └── chunkio ── diskcache ── chunkservers
//
// Open starts all parts except fusefs. Close flushes the volume and stops the parts; no goroutine
// outlives Close, but for calls to the cache's disk. The doc.go of each part describes its
// goroutines and locks. This package holds the code that joins the parts, and the steps that must
// finish before the mount returns a lease (volume_leases.go).
//
// Resume starts all parts from the records that a dead process has left in shared memory
// (resume.go, and package handover).
//
// Volume embeds two types that know nothing of the kernel or of leases: currentKeyring holds the
// keyring that the mount trusts, and inspector locates and verifies the bytes of files. A mount
// gives its keyring to masters that have gone back to an older one (keyring_offer.go).
package fs
