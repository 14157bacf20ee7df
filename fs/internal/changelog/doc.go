// Package changelog lists the changes of a file or a directory, each with its machine, its time and
// the snapshot that has the result. It changes nothing.
//
// Read goes back through the spans between neighbouring snapshots; the newest span ends at the
// present. It does three things in each span:
//
//  1. It finds the names of interest (search.go): the requested name, the names from which that
//     file was moved, and all changed names below a directory among them.
//  2. It divides the time of each name into bindings, one for each inode that had the name
//     (binding.go). The two ends of the span say what has changed, and the edits say who did it.
//  3. It turns the bindings into entries (describe.go).
//
// The history belongs to the name, so it goes on when an editor replaces the file.
//
// # Changes without an edit
//
// The masters record nothing about a new file that only its creator has touched; see package edits.
// Its time comes from the file's record, and so from the creator's clock. Any other change without
// an edit has an unknown machine.
//
// # Cost
//
// A file costs a few requests for each snapshot. A directory costs about as much as package diff
// needs for each span. The mount reads only the edits of the changed inodes below the path. If a
// name was removed, or a file has crossed the path's border, the masters search the span's edits
// for the other half of a rename, at about 16,000 edits for a request.
//
// A span with too many changes ends the log. Read then counts the remaining edits by machine.
//
// The package has no locks and no goroutines.
package changelog
