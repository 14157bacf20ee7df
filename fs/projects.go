package fs

import (
	"context"
	"path"
	"time"
	"unicode/utf8"

	"lcfs/fs/internal/metadata"
	"lcfs/fs/internal/salvage"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// Project is a directory tree with a quota and rules of its own.
type Project = status.Project

// ProjectChange changes the parts of a project that are not nil. 0 means no limit, or as many
// replicas as outside the project. Processes of different releases exchange it as JSON.
type ProjectChange struct {
	Bytes     *int64  `json:"bytes,omitempty"`
	Files     *int64  `json:"files,omitempty"`
	Replicas  *int    `json:"replicas,omitempty"`
	Snapshots *bool   `json:"snapshots,omitempty"`
	Label     *string `json:"label,omitempty"` // the masters can read it
}

// CreateProject creates a directory as the top of a new project. The directory gets its owner, mode
// and access control lists as from Files.Create; like that method, CreateProject checks no
// permission on parent. who has the ids of this machine; see Config.MapUsers. Error kinds:
//   - Exist: the name is taken.
//   - NotPermitted: this member may not manage projects, or the mount is read-only.
//   - Invalid: a value is out of range, or the name is that of lost+found.
//   - Limit: there are too many projects, or they lie too deep.
//   - Quota: the outer project is full.
func (v *Volume) CreateProject(ctx context.Context, parent lcfs.Ino, name string, mode uint32, who Caller,
	c ProjectChange) (lcfs.ProjectID, error) {
	const op = "create project"
	if err := CheckProjectName(lcfs.RootIno, name); err != nil && parent == v.RootIno() {
		return 0, err
	}
	if err := checkCaller(who); err != nil {
		return 0, err
	}
	if v.snapshots.Hidden(ctx, name) {
		return 0, lcfs.Errorf(op, lcfs.Exist, "this name shows the snapshots").WithRemedy("choose another name")
	}
	session := v.db.Session()
	r, err := v.sendProjectCommand(ctx,
		&wire.Command{Body: &wire.Command_CreateProject{CreateProject: &wire.CreateProject{}}})
	if err != nil {
		return 0, err
	}
	id := lcfs.ProjectID(r.GetFirst())
	if id == 0 {
		return 0, lcfs.Errorf(op, lcfs.Corrupt, "answer without a number")
	}
	if c != (ProjectChange{}) {
		err = v.SetProject(ctx, id, c)
	}
	if err == nil {
		err = v.ops.CreateTop(ctx, parent, name, mode, v.cfg.ownerMap().StoredCaller(who), id, session)
	}
	if err != nil {
		// if this fails too, the number ends with the session
		brief, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
		defer cancel()
		_ = v.DeleteProject(brief, id)
		return 0, err
	}
	if kernel := v.kernel.Load(); kernel != nil {
		kernel.NoteNewName(parent, name)
	}
	return id, nil
}

// CheckProjectName refuses the one directory that cannot be a project: the volume's lost+found.
// lcfs.RootIno stands for the root of any volume.
func CheckProjectName(parent lcfs.Ino, name string) error {
	if parent == lcfs.RootIno && name == salvage.HomeName(1) {
		return lcfs.Errorf("create project", lcfs.Invalid,
			"mounts rescue data into lost+found, which no quota may hinder").WithRemedy("choose another directory")
	}
	return nil
}

// SetProject changes the quota, rules or label of a project. A quota may be lower than the use.
// Kinds: NotFound, there is no such project; NotPermitted, also if this member may manage only its
// own projects, and another has created this one. See CreateProject for the other kinds.
func (v *Volume) SetProject(ctx context.Context, id lcfs.ProjectID, c ProjectChange) error {
	set := &wire.SetProject{Project: uint64(id), Bytes: c.Bytes, Files: c.Files, Label: c.Label}
	if c.Replicas != nil {
		if *c.Replicas < 0 || *c.Replicas > lcfs.MaxReplicas {
			return lcfs.Errorf("change project", lcfs.Invalid, "a chunk has at most %d replicas", lcfs.MaxReplicas)
		}
		n := uint32(*c.Replicas)
		set.Replicas = &n
	}
	if c.Snapshots != nil {
		off := !*c.Snapshots
		set.NoSnapshots = &off
	}
	if c.Label != nil && !utf8.ValidString(*c.Label) { // the message could not be sent
		return lcfs.Errorf("change project", lcfs.Invalid, "the label is not UTF-8")
	}
	_, err := v.sendProjectCommand(ctx, &wire.Command{Body: &wire.Command_SetProject{SetProject: set}})
	return err
}

// DeleteProject removes the rules and the border of a project. Its files stay, and follow the rules
// of the project around it, but see SetCompression. Kind NotFound: there is no such project.
func (v *Volume) DeleteProject(ctx context.Context, id lcfs.ProjectID) error {
	_, err := v.sendProjectCommand(ctx,
		&wire.Command{Body: &wire.Command_DeleteProject{DeleteProject: &wire.DeleteProject{Project: uint64(id)}}})
	return err
}

// Projects lists the projects in the order of their numbers. Their use lacks the changes that
// other mounts have not committed yet. A further volume is itself a project, which only the
// operator can change.
func (v *Volume) Projects(ctx context.Context) ([]Project, error) {
	v.ops.CommitGrowth(ctx)
	all, err := v.session.Projects(ctx)
	status.MarkCompression(all, v.Keyring(), v.RootIno())
	return all, err
}

// sendProjectCommand sends a command about a project.
func (v *Volume) sendProjectCommand(ctx context.Context, cmd *wire.Command) (*wire.Result, error) {
	if v.cfg.ReadOnly {
		return nil, lcfs.Errorf("change projects", lcfs.NotPermitted, "this mount is read-only").
			WithRemedy("use a mount that may write")
	}
	return v.session.Do(ctx, cmd)
}

// InSnapshots reports whether an inode number from stat(2) belongs to the snapshots.
func InSnapshots(ino lcfs.Ino) bool { return snapshotfs.IsNode(ino) }

// Chunkservers returns the number of chunkservers that the masters have named to this mount.
func (v *Volume) Chunkservers() int { return v.servers.Count() }

// DirPaths returns the paths of directories, relative to the root directory. The result omits
// directories that are removed, or that lie below a damaged one.
func (v *Volume) DirPaths(ctx context.Context, dirs []lcfs.Ino) (map[lcfs.Ino]string, error) {
	f := pathFinder{root: v.RootIno(), in: v.ops, names: map[lcfs.Ino]map[lcfs.Ino]string{}}
	paths := map[lcfs.Ino]string{}
	for _, dir := range dirs {
		p, err := f.dirPath(ctx, dir)
		if kind := lcfs.KindOf(err); err == nil {
			paths[dir] = p
		} else if kind != lcfs.Stale && kind != lcfs.NotDir && kind != lcfs.Corrupt {
			return nil, err
		}
	}
	return paths, nil
}

// pathFinder finds the paths of directories. It lists each parent once.
type pathFinder struct {
	root  lcfs.Ino
	in    lister
	names map[lcfs.Ino]map[lcfs.Ino]string // for each parent: the names of its subdirectories
}

// dirPath returns the path of a directory. Kind Stale: the directory has no name.
func (f *pathFinder) dirPath(ctx context.Context, dir lcfs.Ino) (below string, err error) {
	for seen := map[lcfs.Ino]bool{}; dir != f.root; {
		a, err := f.in.GetAttr(ctx, dir)
		if err != nil {
			return "", err
		}
		if a.Nlink == 0 || seen[dir] {
			return "", &lcfs.Error{Op: "find path", Kind: lcfs.Stale, Ino: dir}
		}
		seen[dir] = true
		if f.names[a.Parent][dir] == "" { // also if the directory was moved after the listing
			list, _, err := f.in.List(ctx, a.Parent)
			if err != nil {
				return "", err
			}
			f.names[a.Parent] = subdirNames(list)
		}
		name := f.names[a.Parent][dir]
		if name == "" {
			return "", &lcfs.Error{Op: "find path", Kind: lcfs.Stale, Ino: dir}
		}
		dir, below = a.Parent, path.Join(name, below)
	}
	return below, nil
}

func subdirNames(list []metadata.Entry) map[lcfs.Ino]string {
	names := map[lcfs.Ino]string{}
	for _, e := range list {
		if e.IsDir() {
			names[e.Ino] = e.Name
		}
	}
	return names
}
