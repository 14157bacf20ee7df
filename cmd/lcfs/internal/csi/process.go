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
		err = lcfs.WithRemedy(fmt.Errorf("the mount at %s: %w", p.request.Mount, err),
			"the controller must run as the user who mounted, and see that mount's socket in /run/lcfs")
	}
	return p, err
}

// listProjects returns the projects by their top directories.
func (p *process) listProjects(ctx context.Context) (map[lcfs.Ino]fs.Project, error) {
	list, err := p.client.ListProjects(ctx, p.request, false)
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
	return p.client.CreateProject(ctx, p.request, daemon.ProjectRequest{Dir: lcfs.Ino(st.Ino), Name: []byte(dataName),
		Mode: 0o777, Who: fs.Caller{UID: uint32(os.Geteuid()), GID: uint32(os.Getegid())}, Change: rules})
}
