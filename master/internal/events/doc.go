// Package events records the history of the cluster for its operators: the events that `lcfs
// events` prints, and a sample of work and space for each minute of the last day (Minute).
//
// # Each event once
//
// No code reports an event. Every two seconds the leader's Recorder takes a ClusterView, derives
// facts from it (facts.go), and compares them with the values in the state (state.LastReport). One
// command in the log records an event together with its new value. So a change that happened
// without a leader, or while the log was full, becomes an event in the next round that succeeds;
// and no leader repeats the events of another. A change that comes and goes between two rounds is
// not recorded.
//
// The cluster serves before its first round, which has no recorded values to compare with. That
// round records events for the snapshots and faults that it finds, but none for the servers,
// mounts and projects that have come or left, and none for settings and keys.
//
// To record something new, add a fact to facts.go: a subject, a value that changes when the
// operator should know, and an event whose sentence makes sense alone. The fact reads
// status.Cluster; only a source that the status lacks needs a field in ClusterView. Never change
// existing kinds and subjects: programs and later masters depend on them.
//
// # Rate limits
//
// The state has room for some thousand events, which should cover a month. The events of one class
// and one server, or one machine with mounts, have a limit (book.go): ten at once, then one every
// twenty minutes. The recorder merges the excess into the last event: "… is back (the last of 12
// such events within 20 minutes)". The mounts of all machines share a second limit: a hundred at
// once, then one every ten minutes. Projects have the same two limits, and so have further
// volumes (volumes.go).
//
// # Low priority
//
// Events go into the log like commands of mounts, but one command at a time, and not at all when
// the log's disk is nearly full. The recorder records nothing while a master is too old to know
// events.
//
// The package has one goroutine, from Start to the end of the term, and no locks.
package events
