// Package placement decides where the replicas of chunks belong. It changes nothing itself.
//
// Choose (choose.go) picks the servers for a new chunk. Plan (plan.go) decides what a closed chunk
// needs: a repair, the erasure of a surplus replica, or a step between whole replicas and shards.
// Plan measures safety by the margin, the number of servers that may still be lost. PlanSpread
// (zones.go) gives a chunk a second zone. CodeFor (cluster.go) picks the erasure code. All are pure
// functions of their arguments.
//
// Doubts records which servers have failed a mount; it has its own lock and takes the time as an
// argument.
package placement
