package undoplan

import (
	"encoding/base64"
	"syscall"
	"time"
)

// AsideMark and the time in AsideLayout are added to the name of a file that is set aside.
const (
	AsideMark   = ".until-"
	AsideLayout = "2006-01-02_15.04.05"
)

// Request says which changes to undo.
type Request struct {
	Machine   string    // as 'lcfs log' names it
	Since     string    // the name of a snapshot, or the text of SinceTime
	SinceTime time.Time // zero if Since is no time
	Path      Path
	Now       time.Time // for the names of the files that are set aside
	// Began is Now of the first plan, if this one checks the result.
	Began time.Time `json:",omitzero"`
}

// Plan says how to undo one machine's changes.
type Plan struct {
	Snapshot     string    // the changes since this snapshot are undone
	Taken        time.Time // of that snapshot
	IsBrief      bool      `json:",omitempty"` // that snapshot is a recent one, or that of a clean-up
	SnapshotsDir string    // the name under which directories show their snapshots

	Items []Item `json:",omitempty"` // for people, sorted by path
	// Stages run one after another. The steps of one stage do not depend on one another.
	Stages [][]Step `json:",omitempty"`
	Copied []Path   `json:",omitempty"` // the names that an earlier run may have given a copy
	// Forgotten counts the changes in the whole volume that the masters have not recorded, and
	// that may concern the machine. Most are removals of files that no snapshot has.
	Forgotten int64
	Active    bool // the machine has changed files during the planning, or its mount is silent
}

// Path leads from the top of a mount to a file. Its JSON form keeps bytes that are not UTF-8.
type Path string

// MarshalText implements encoding.TextMarshaler.
func (p Path) MarshalText() ([]byte, error) {
	return base64.StdEncoding.AppendEncode(nil, []byte(p)), nil
}

// UnmarshalText implements encoding.TextUnmarshaler.
func (p *Path) UnmarshalText(text []byte) error {
	b, err := base64.StdEncoding.AppendDecode(nil, text)
	*p = Path(b)
	return err
}

// Outcome is the fate of a name. The values appear in the JSON of the command.
type Outcome string

// The outcomes.
const (
	ComesBack       Outcome = "restore"     // from a snapshot, or as a hard link
	Replaced        Outcome = "replace"     // likewise; the present file is set aside
	MovesBack       Outcome = "move"        // from the name that the machine gave it
	GetsPermissions Outcome = "permissions" // mode, owner and extended attributes
	IsSetAside      Outcome = "set_aside"
	Stays           Outcome = "conflict" // a change of the machine is not undone
	Lost            Outcome = "lost"     // another machine's version is in no snapshot
	Unknown         Outcome = "unknown"  // the plan knows nothing about this directory
)

// needsCare reports whether an outcome leaves something to the user.
func (o Outcome) needsCare() bool { return o == Stays || o == Lost || o == Unknown }

// ListSurprises compares a plan with the one that follows its run. It returns the files that still
// need a step, as items that stay, and those that need care although the first plan did not say so.
func ListSurprises(first, next *Plan) (list []Item) {
	listed := map[Path]bool{}
	for _, i := range first.Items {
		if i.Outcome.needsCare() {
			listed[i.Path] = true
		}
	}
	for _, i := range next.Items {
		if !i.Outcome.needsCare() {
			reason := "it needs a further run"
			if i.Outcome == GetsPermissions { // a person's mount sets no owner and no set-ID bit
				reason = "it still lacks its old owner or permissions; run this in a mount of root"
			}
			list = append(list, Item{Outcome: Stays, Path: i.Path, IsDir: i.IsDir, Reason: reason})
		} else if !listed[i.Path] {
			list = append(list, i)
		}
	}
	return list
}

// Item describes the fate of one name.
type Item struct {
	Outcome  Outcome
	Path     Path
	IsDir    bool      `json:",omitempty"`
	From     Path      `json:",omitempty"` // for MovesBack
	Aside    Path      `json:",omitempty"` // for Replaced and IsSetAside
	Snapshot string    `json:",omitempty"` // has the version from before the machine's change
	Machine  string    `json:",omitempty"` // for Stays and Lost: the other machine, if there is one
	Time     time.Time `json:",omitzero"`  // of that machine's change, if it is known
	Reason   string    `json:",omitempty"` // for Stays and Unknown without a Machine, and for lost permissions
}

// Action is the effect of a Step.
type Action uint8

// The actions. MakeDir, Copy and Link create a file under the name Step.Aside, and then give it the
// name Step.To. A file that has this name gets the other one in exchange.
const (
	Move     Action = iota + 1 // renames From to To, which must be free
	MakeDir                    // with the permissions of Like, and all rights for the owner
	Copy                       // the content of From, with the permissions of Like or else of From
	Link                       // a hard link to From
	Permit                     // gives To the permissions of Like
	SetTimes                   // gives To the atime and the mtime of Like
	Remove                     // removes To; a directory must be empty. Only 'lcfs clean-up' plans it
)

// Step is one change of the tree. Its paths are valid once the earlier stages are complete.
type Step struct {
	Action Action
	To     File
	From   File  `json:",omitzero"`
	Like   *File `json:",omitempty"`
	Closed bool  `json:",omitempty"` // the permissions get the mode of CloseMode
	Aside  Path  `json:",omitempty"` // a name in the directory of To
	// Inside, unless it is nil, lists all that a directory may contain when it is moved.
	Inside []Version `json:",omitzero"`
}

// CloseMode returns a mode that gives rights to the owner alone.
func CloseMode(mode uint32) uint32 {
	switch mode & syscall.S_IFMT {
	case syscall.S_IFLNK:
		return mode
	case syscall.S_IFDIR:
		return mode &^ 0o077
	}
	return mode &^ 0o6077
}

// File is a name, and the file that the plan expects there.
type File struct {
	Snapshot string `json:",omitempty"` // "" is the present
	Path     Path
	Dir      uint64 `json:",omitempty"` // inode of the name's directory; 0 if a step makes it
	Version
}

// Version is a file between two changes. Ino is 0 for a free name, and for a file that a step
// makes.
type Version struct {
	Ino                uint64 `json:",omitempty"`
	Size, Mtime, Ctime int64  `json:",omitempty"`
	Mode               uint32 `json:",omitempty"`
	Leaves             bool   `json:",omitempty"` // in Step.Inside: another step moves it out
}
