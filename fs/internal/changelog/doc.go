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
// Neighbouring snapshots have nearly the same rows. So the older end of a span borrows the names
// that the newer end has cached, and requests only those that may differ (prefetch.go). One request
// brings the path, and one for each end brings the changed inodes. A directory is listed only if
// the later span has not read it, if a guess was wrong, or if the span has over 1,000 changes.
//
// A span costs about three requests for a file, four for a directory without changes, and eight for
// a directory with changes. Each changed subdirectory may add a few. So does each directory on the
// path that has more than 64 names, or whose names have changed.
//
// The mount reads only the edits of the changed inodes below the path. If a name was removed, or a
// file has crossed the path's border, the masters search the span's edits for the other half of a
// rename, at about 16,000 edits for a request.
//
// A span with too many changes ends the log. Read then counts the remaining edits by machine.
//
// The package has no locks and no goroutines.
package changelog
