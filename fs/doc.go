// Package fs opens a volume and mounts it. It joins the session with the masters, the metadata
// cache, the content of files and the kernel's FUSE protocol. A program can also use a volume
// without the kernel: it calls Volume.Files instead of Volume.Mount. Files checks the
// arguments in place of the kernel (files.go, files_open.go).
//
//	session ── metadata ── ops ── fusefs ── kernel
//	   └───────── filedata ─┘
//	                 └── chunkio ── chunkservers
//
// Open starts all parts except fusefs. Close flushes the volume and stops the parts; no goroutine
// outlives Close. The doc.go of each part describes its goroutines and locks. This package holds
// the code that joins the parts, and the steps that must finish before the mount returns a lease
// (volume_leases.go).
//
// Resume starts all parts from the records that a dead process has left in shared memory
// (resume.go, and package handover).
//
// Volume embeds two types that know nothing of the kernel or of leases: currentKeyring holds the
// keyring that the mount trusts, and inspector locates and verifies the bytes of files. A mount
// gives its keyring to masters that have gone back to an older one (keyring_offer.go).
package fs
