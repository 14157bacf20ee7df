package meta

import "lcfs/pkg/lcfs"

// Crossing is no project's number. A mount sends it as the Quota of an existing inode, where the
// masters otherwise ignore that field, so older masters ignore it, too.
//
// In a Commit that renames the inode, it asks the masters to move the inode into the project of its
// new directory; the top of a project takes the whole project along. In other Commits it says that
// the mount has accepted the file's new bytes while the file was in another project.
const Crossing lcfs.Ino = 1<<64 - 1

// Crossers returns the existing inodes that the Commit marks with Crossing. Call it before Apply.
func (c *Commit) Crossers() (marked map[lcfs.Ino]bool) {
	for i := range c.Inodes {
		if n := &c.Inodes[i]; n.Quota == Crossing && n.V > 1 {
			if marked == nil {
				marked = map[lcfs.Ino]bool{}
			}
			marked[n.Ino] = true
		}
	}
	return marked
}
