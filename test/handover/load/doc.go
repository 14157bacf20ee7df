// Load works in a directory and checks every result, while a test kills or replaces the process
// behind the mount.
//
//	load run [flags] STATE DIR    # prints "ready", and works until SIGTERM
//	load check STATE DIR          # compares DIR, in a fresh mount, with the models in STATE
//
// STATE is a directory outside the mount. At its end, run prints the longest system call, such as
// "0.25s pwrite by data". Both commands exit with status 1 at the first error or wrong result.
//
// Each worker is a process. It chooses its operations from the seed, and keeps a model of its
// files. It reads past the kernel's caches, which could hide lost bytes. main.go lists the workers.
//
// With -ask, run also ends with its standard input, and answers each line there. It waits until
// each worker with a model has done a whole round, and prints the longest call since the previous
// answer.
package main
