package csi

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// process is the process behind the mount. It does the things for which no system call exists. Only
// one goroutine may use it at a time.
type process struct {
	client  *daemon.Client
	request daemon.Request
}

func (s store) findProcess(ctx context.Context) (*process, error) {
	dir, err := filepath.EvalSymlinks(s.dir)
	if err != nil {
		return nil, err
	}
	p := &process{}
	if p.client, p.request, err = daemon.ServingDir(ctx, dir); errors.Is(err, daemon.ErrNoAnswer) {
		err = fmt.Errorf("the mount at %s: %w; the controller must run as the user who mounted, "+
			"and see that mount's socket in /run/lcfs", p.request.Mount, err)
	}
	return p, err
}

func (p *process) callProject(ctx context.Context, call string, r daemon.ProjectRequest, result any) error {
	q := p.request
	q.Project = r
	return p.client.Call(ctx, call, q, result)
}

// listProjects returns the projects by their top directories.
func (p *process) listProjects(ctx context.Context) (map[lcfs.Ino]fs.Project, error) {
	var list daemon.ProjectList
	err := p.callProject(ctx, "project-list", p.request.Project, &list)
	projects := make(map[lcfs.Ino]fs.Project, len(list.Projects))
	for _, project := range list.Projects {
		projects[project.Inode] = project
	}
	return projects, err
}

// createProject creates the data directory of an entry. All users may write there, because the
// driver does not know the user of a container.
func (p *process) createProject(ctx context.Context, in *treecopy.Dir, rules fs.ProjectChange) (id lcfs.ProjectID,
	err error) {
	st, err := stat(in)
	if err != nil {
		return 0, err
	}
	err = p.callProject(ctx, "project-create", daemon.ProjectRequest{Dir: lcfs.Ino(st.Ino), Name: []byte(dataName),
		Mode: 0o777, Who: fs.Caller{UID: uint32(os.Geteuid()), GID: uint32(os.Getegid())}, Change: rules}, &id)
	return id, err
}

func (p *process) setProject(ctx context.Context, id lcfs.ProjectID, c fs.ProjectChange) error {
	return p.callProject(ctx, "project-set", daemon.ProjectRequest{ID: id, Change: c}, nil)
}

// takeTemporary takes a temporary snapshot, and returns its path below any directory.
func (p *process) takeTemporary(ctx context.Context, tag string) (path string, err error) {
	q := p.request
	q.From = tag
	err = p.client.Call(ctx, "snapshot-take-temporary", q, &path)
	return path, err
}

// dropTemporary fails if the snapshot has gone earlier.
func (p *process) dropTemporary(ctx context.Context, tag string) error {
	q := p.request
	q.From = tag
	return p.client.Call(ctx, "snapshot-drop-temporary", q, nil)
}

func (p *process) sync(ctx context.Context) error { return p.client.Call(ctx, "sync", p.request, nil) }
