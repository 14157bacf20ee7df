// Package notify calls for help. A Watcher asks for the status, and runs the operator's command or
// posts JSON to the operator's address when trouble begins, changes or ends, and daily in between.
//
// The leader decides which reasons of the status call for help: see status.Reason.CallsForHelp.
//
// # Failure cases
//
//   - The servers on this machine die. The watcher is a process of its own, and asks the other
//     masters. If none answers or leads, that is the trouble; all other findings then stand still.
//   - A server is away. The findings about its disks stand still, as only it can report them. So
//     do all topics.
//   - The watcher dies. The masters remember it until Withdraw, and the other watchers report it.
//   - Watchers see different reasons, as only those of masters see further
//     volumes. Each gets only the findings that it can judge (note.go).
//   - Trouble is brief, or flaps. A finding counts once it has been present for the delay in total,
//     and ends once it has been absent for the delay in one piece.
//   - The text of a reason changes, as ages and counts do. The watcher compares findings, which are
//     keys without such parts (findings.go). Watchers exchange the keys, so never reword one.
//   - Several machines watch. Each judges by itself, and shares through the leader what the last
//     message was about. A watcher whose message is due gives each earlier watcher a turn, and
//     sends unless a note shows that another has. So a watcher that dies, hangs or cannot deliver
//     only makes a message late.
//   - No leader passes notes, as in a network split. A watcher then gives a long turn to each
//     earlier watcher whose machine answers, and sends afterwards. Each side of a split sends one
//     message at once; a duplicate is better than silence.
//   - The watcher restarts. Its file has the last message, the masters and the earlier watchers.
//     Only the delay begins anew. A crash right after a delivery repeats that message.
//   - The receiver is down, slow or redirects, or the command fails or hangs. The watcher logs
//     that, has the status show it, and tries again with the newest facts. If the trouble ends
//     first, the next message names the one that was missed.
//   - The command's program does not exist, or is removed later. The watcher looks for it at each
//     look, and has the status show its absence before a message is due (program.go). A leader of
//     0.6 shows a failed delivery instead. Only a delivery tests an address or a complex command.
//   - Clocks differ. Notes carry ages, and no times.
//   - A local volume is unmounted. That is no trouble, and the watcher waits.
//   - Data was lost without a trace in the status, as when a mount drops changes. The watcher
//     reads such events, and reports each once.
//
// # Secrets and text
//
// The address and the command stay in a file that only its owner can read. No error and no log line
// has a part of them, or of the receiver's answer. Mounts and servers choose parts of a message, so
// it reaches a shell only as input and variables, and a chat only as a block of code (message.go).
//
// # Goroutines
//
// Run does all work in its caller's goroutine. One more accepts the requests of Test, and ends with
// Run. The package has no locks; a file lock keeps a second watcher out of the directory.
package notify
