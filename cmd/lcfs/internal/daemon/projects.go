package daemon

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// ProjectRequest is the part of a Request that the calls about projects read. Names and paths are
// bytes, because JSON changes a string that is not UTF-8.
type ProjectRequest struct {
	Dir   lcfs.Ino `json:"dir"`             // the directory that the user has named, or the parent of a new one
	Paths bool     `json:"paths,omitempty"` // project-list also finds the paths

	// project-create makes the directory Name in Dir. The caller checks the permission to do so.
	Name []byte    `json:"name,omitempty"`
	Mode uint32    `json:"mode,omitempty"`
	Who  fs.Caller `json:"who,omitzero"`

	ID     lcfs.ProjectID   `json:"id,omitzero"`
	Change fs.ProjectChange `json:"change,omitzero"`
}

// ProjectList is the answer to project-list.
type ProjectList struct {
	Projects []fs.Project `json:"projects"`
	// Root is the volume's root, and Top the directory at the mount point.
	Root lcfs.Ino `json:"root,omitempty"`
	Top  lcfs.Ino `json:"top,omitempty"`
	// Paths leads from Root to Top, to Dir and to the projects' directories, unless they are
	// removed.
	Paths        map[lcfs.Ino][]byte `json:"paths,omitempty"`
	Chunkservers int                 `json:"chunkservers"`
	// NeverHadRules is true if the volume has never had a rule for compression.
	NeverHadRules bool `json:"never_had_rules,omitempty"`
}

// flushPatience is how long project-list waits for the mount's pending changes, so that the use
// includes them.
const flushPatience = 2 * time.Second

func listProjects(ctx context.Context, v *fs.Volume, q Request) (any, error) {
	r := q.Project
	brief, cancel := context.WithTimeout(ctx, flushPatience)
	defer cancel()
	_ = v.Files().Persist(brief) // programs get the error of a loss from their own calls
	all, err := v.Projects(ctx)
	list := ProjectList{Projects: all, Root: v.RootIno(), Top: v.TopIno(),
		Paths: map[lcfs.Ino][]byte{}, Chunkservers: v.Chunkservers(),
		NeverHadRules: !v.Keyring().HasHadCompressionRules()}
	if err != nil || !r.Paths {
		return list, err
	}
	dirs := []lcfs.Ino{list.Top, r.Dir}
	if r.Dir == lcfs.RootIno { // stands for the root of any volume
		dirs[1] = list.Root
	}
	for _, p := range all {
		dirs = append(dirs, p.Inode)
	}
	paths, err := v.DirPaths(ctx, dirs)
	for dir, path := range paths {
		list.Paths[dir] = []byte(path)
	}
	return list, err
}

// createProject answers with the number of the new project.
func createProject(ctx context.Context, v *fs.Volume, q Request) (any, error) {
	r := q.Project
	id, err := v.CreateProject(ctx, r.Dir, string(r.Name), r.Mode, r.Who, r.Change)
	if !q.Again || lcfs.KindOf(err) != lcfs.Exist {
		return id, err
	}
	// the previous worker may have made it
	top, _ := v.Files().Lookup(ctx, r.Dir, string(r.Name))
	all, _ := v.Projects(ctx)
	if i := slices.IndexFunc(all, func(p fs.Project) bool { return p.Inode == top.Ino }); i >= 0 {
		return all[i].ID, nil
	}
	return nil, err
}

func setProject(ctx context.Context, v *fs.Volume, q Request) (any, error) {
	return nil, v.SetProject(ctx, q.Project.ID, q.Project.Change)
}

func deleteProject(ctx context.Context, v *fs.Volume, q Request) (any, error) {
	err := v.DeleteProject(ctx, q.Project.ID)
	if q.Again && lcfs.KindOf(err) == lcfs.NotFound {
		err = nil
	}
	return nil, err
}

// CompressionRequest has the arguments of fs.Volume.SetCompression.
type CompressionRequest struct {
	Dir  lcfs.Ino       `json:"dir"` // lcfs.RootIno stands for the root of any volume
	Rule fs.Compression `json:"rule"`
}

func setCompression(ctx context.Context, v *fs.Volume, q Request) (any, error) {
	r := q.Compression
	if r.Dir == lcfs.RootIno {
		r.Dir = v.RootIno()
	}
	return nil, v.SetCompression(ctx, r.Dir, r.Rule)
}

// ServingDir is like Serving, for the calls about projects. It also looks through bind mounts. dir
// exists, is absolute and has no symbolic links.
func ServingDir(ctx context.Context, dir string) (*Client, Request, error) {
	at, _, ino, err := findPlaceByDevice(dir)
	q := Request{Mount: at.point, Project: ProjectRequest{Dir: ino}}
	if err != nil {
		return nil, q, err
	}
	c := firstOrNil(findProcesses(ctx, "*", func(c *Client) bool { return slices.Contains(c.Devices, at.device) }))
	if c == nil {
		return nil, q, ErrNoAnswer
	}
	q.Mount = c.Mounts[slices.Index(c.Devices, at.device)]
	return c, q, nil
}

// findPlaceByDevice returns the lcfs mount or bind mount that shows dir, the path below it, and
// dir's inode.
func findPlaceByDevice(dir string) (at place, below string, ino lcfs.Ino, err error) {
	var st unix.Stat_t
	if err := unix.Stat(dir, &st); err != nil {
		return at, "", 0, err
	}
	device := fmt.Sprintf("%d:%d", unix.Major(st.Dev), unix.Minor(st.Dev))
	for _, m := range listPlaces("fuse.lcfs") {
		if rest, ok := Below(m.point, dir); ok && m.device == device && len(m.point) >= len(at.point) {
			at, below = m, rest
		}
	}
	if at.point == "" {
		err = ErrNotMounted
	}
	return at, below, lcfs.Ino(st.Ino), err
}

// Below returns path relative to dir, if it is dir or lies in it. Both are clean and absolute.
func Below(dir, path string) (rest string, ok bool) {
	rest, ok = strings.CutPrefix(strings.TrimSuffix(path, "/")+"/", strings.TrimSuffix(dir, "/")+"/")
	return strings.TrimSuffix(rest, "/"), ok
}

// MountUsing returns the point of a mount that lies in dir, or of a bind mount that shows a part of
// dir; "" if there is none. See ServingDir for dir.
func MountUsing(dir string) string {
	at, below, _, err := findPlaceByDevice(dir)
	for _, m := range listPlaces("") {
		_, inside := Below(dir, m.point)
		_, shows := Below(filepath.Join(at.root, below), m.root)
		if inside || err == nil && shows && m.device == at.device {
			return m.point
		}
	}
	return ""
}
