// Command lcfs is the one binary of the system: it mounts the filesystem, runs masters and
// chunkservers, and administers the cluster. Each subcommand has a file here, which reads flags,
// calls a package and explains errors. All other logic belongs in the packages.
package main
