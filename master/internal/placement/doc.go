// Package placement chooses the chunkservers for the replicas of a chunk; the rule is in Choose
// (choose.go). Choose is a pure function of the facts about the servers and a seed. Doubts records
// which servers have failed a mount; it has its own lock and takes the time as an argument.
package placement
