// Package target chooses the master or the mount that a command asks, and explains why there is
// none.
//
// Master has the flags of a command that asks the masters; chooseCluster lists its rules. Volume
// has the flags of a command that asks any mount of a volume. FindProcess finds the process behind
// one path.
package target
