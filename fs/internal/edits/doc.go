// Package edits reads the masters' record of which machine has changed which file.
//
// The masters file each Edit under the volume's newest snapshot. Between two snapshots they keep
// each machine's last edit of each kind for an inode, and the Links and Unlinks of each name. A
// touch leaves the machine's earlier write in the list, and its first write stays once another
// machine has written over it. A Link that the same machine's Unlink follows is dropped with it. A
// very busy name loses edits from the middle.
//
// An inode is private while the newest snapshot lacks it, and only its creator has touched it. A
// private inode gets no edits. So a name without a Link was either in the snapshot, or was given by
// the machine that Reader.FindCreator names.
//
// Only the names in edits are sealed. A hostile master can forge all other fields.
//
// The package has no locks and no goroutines.
package edits
