// Package when reads the WHEN of a command line, and chooses the snapshot that it means. All
// commands choose with Choose, and print the name of a snapshot as an argument with Spell.
//
// Every member may take a snapshot, and name it. So a name must not change the meaning of a time:
// otherwise ransomware could put its own snapshot in the place of "2h" or "14:00". Only a snapshot
// that is named by its own date wins over the time, because scripts and the schedule give such
// names. Any other one is chosen as .snapshots/NAME, which is no name, as it has a slash.
//
// The dates of snapshots come from the leader's clock, so they need not be in order.
package when
