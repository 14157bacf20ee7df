// Package editstest runs scripts on a volume in memory, for the tests of the packages that read
// snapshots and edits. The volume records edits by the masters' rules; see package edits.
//
// # Scripts
//
// A script has blocks with empty lines between them. A block has lines of input, then "----" and
// the output, which the flag -update writes. A block that begins with a comment gets a new volume;
// any other block continues the previous one.
//
// Time is virtual. Line 4 of a volume's input begins at the time 4:00, and its second change
// happens at 4:02. In a name, ~4 stands for the suffix of a file that was set aside at 4:00.
//
//	MACHINE: CHANGE; CHANGE   pc, laptop or desk changes files; each change is one commit
//	unrecorded MACHINE: …     the masters record no edits of these changes
//	snapshot                  takes the next snapshot: s1, s2, …
//	old masters, new masters  the masters record nothing; they begin with the next snapshot
//	forgotten MACHINE         the masters have dropped an edit of this machine, or of "unknown"
//	fail REQUEST: KIND        the request fails from now on; errorKinds has the kinds
//	after REQUEST: MACHINE: … the changes happen once, just after the next answer to the request
//	requests                  prints the numbers of requests since the last such line
//
// Any other line is a query, which the test answers. [Volume.Change] lists the changes.
//
// A request is a word, then optionally a moment (s1, now), and then optionally a present path:
//
//	attrs, list, xattrs, content  read one moment; a lookup counts as list
//	edits, all-edits              read the changes since a snapshot
//	names                         searches directories of a moment, for PlanSearch or FindDirs
//	creator, machines, flush      have neither a moment nor a path
//
// # Failures
//
// [RunScripts] repeats each volume's input once for each request, and lets that request fail. The
// query must then return the request's error, or the error that the script expects.
package editstest
