package undoplan

import "time"

// AsideRequest asks for the verdicts on the files that are set aside at or below Path, or from it.
type AsideRequest struct {
	Path  Path
	After *Path     // AsidePage.Next of the previous page
	Now   time.Time // has the time zone of the names

	// The versions that Machine has written from Begin on are damage. Machine may be empty.
	Machine string
	Begin   time.Time
	// Snapshot is the base. If it is brief or gone, the last other one up to Begin stands in.
	Snapshot string
	Until    string // in AsideLayout: only the files of this run are damage; "": those of all runs

	// SkipsSearch is always set, or a mount of 0.6 would spare all damage.
	SkipsSearch bool
}

// AsidePage has the verdicts for some directories. A directory comes before its content.
type AsidePage struct {
	Files []AsideFile
	Next  *Path // nil on the last page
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

// SavedRequest asks which versions of some inodes a snapshot has.
type SavedRequest struct {
	Snapshot string
	Inos     []uint64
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
	IsOpen     Verdict = "open"
	HasArrived Verdict = "arrived"
	HasChanged Verdict = "changed"
	IsOnlyCopy Verdict = "only_copy"
	IsUnknown  Verdict = "unknown" // it is damaged, or lies in a project without snapshots
)

// Spares reports whether the file must stay. A verdict of another release spares it.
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
