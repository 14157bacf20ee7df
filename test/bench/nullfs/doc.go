// Command nullfs mounts a filesystem that keeps metadata in memory, discards written bytes and
// reads zeros. It is the baseline of the benchmarks: the cost of a FUSE filesystem on go-fuse's own
// server that does no work. lcfs reads the kernel's requests itself, which costs less, so lcfs may
// be faster than nullfs.
//
//	nullfs [-timeout 1s] MOUNTPOINT
//
// nullfs stays in the foreground, prints "ready" to stderr once it is mounted, and unmounts on
// SIGINT or SIGTERM. It uses nearly the same kernel options as lcfs (fs/internal/fusefs), so that
// ratios compare the filesystems and not the options.
package main
