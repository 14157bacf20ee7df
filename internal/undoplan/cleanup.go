package undoplan

import "time"

// WriteDelay is the time within which a connected mount commits a write. Writes to one file may
// meanwhile become one change, which has the time of the last one.
const WriteDelay = 15 * time.Second

// AsideRequest asks for the verdicts on the files that are set aside at or below Path, or from it.
type AsideRequest struct {
	Path  Path
	After *Path     // AsidePage.Next of the previous page
	Now   time.Time // has the time zone of the names

	// The versions that Machine has written since the Snapshot are damage. Both may be empty.
	Machine, Snapshot string
	Until             string    // in AsideLayout: only the files of this run are damage; "": those of all runs
	Begin             time.Time // versions from before are no damage

	// A page with damage looks for a Loss: it searches the volume's edits, and reads the versions
	// that the machine has replaced. That gives all pages the same result.
	SkipsSearch bool
}

// AsidePage has the verdicts for some directories. A directory comes before its content.
type AsidePage struct {
	Files []AsideFile
	Next  *Path // nil on the last page
	// Loss says why good work may exist only as remains in the damage, on any page. The command
	// then changes IsDamage to MayHoldRemains.
	Loss string `json:",omitempty"`
	// IsMissing means NoSuchPath. Without AsideRequest.Until, that is an error.
	IsMissing bool `json:",omitempty"`
}

// NoSuchPath says why a path has nothing to judge.
const NoSuchPath = "no file has this name, or was set aside from it"

// AsideFile is a name that is set aside, or lies in such a directory.
type AsideFile struct {
	File
	Verdict Verdict
	Links   uint32    `json:",omitempty"`
	Machine string    `json:",omitempty"` // has the file open, or has moved or written it
	Time    time.Time `json:",omitzero"`  // for HasChanged
	CopyIn  string    `json:",omitempty"` // the snapshot, for HasCopy
}

// Verdict says why a file may go, or must stay. The values appear in the JSON of the command.
type Verdict string

// The verdicts that let a file go.
const (
	HasCopy     Verdict = "copy"
	IsDamage    Verdict = "damage"
	HasLink     Verdict = "link"      // the inode keeps another name
	IsDirectory Verdict = "directory" // it goes once it is empty
	IsDiscarded Verdict = "discarded"
)

// The verdicts that spare a file.
const (
	IsOpen         Verdict = "open"
	HasArrived     Verdict = "arrived"
	HasChanged     Verdict = "changed"
	IsOnlyCopy     Verdict = "only_copy"
	MayHoldRemains Verdict = "remains"
	IsOfOtherRun   Verdict = "other_run"  // it would be damage without AsideRequest.Until
	IsUnfinished   Verdict = "unfinished" // an interrupted undo has yet to move it back
	IsUnknown      Verdict = "unknown"
)

// Spares reports whether the file must stay. A verdict of a later release spares it.
func (v Verdict) Spares() bool {
	return v != HasCopy && v != IsDamage && v != HasLink && v != IsDirectory && v != IsDiscarded
}

// CutStamp returns the time, in AsideLayout, at the end of a name that is set aside, and the name
// before AsideMark. For any other name, stamp is empty.
func CutStamp(name string) (old, stamp string) {
	at := len(name) - len(AsideLayout)
	if at < len(AsideMark) || name[at-len(AsideMark):at] != AsideMark {
		return name, ""
	}
	if _, err := time.Parse(AsideLayout, name[at:]); err != nil {
		return name, ""
	}
	return name[:at-len(AsideMark)], name[at:]
}
