package mounts

import (
	"cmp"
	"encoding/json"

	"lcfs/internal/status"
	"lcfs/master/internal/projects"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

const (
	maxRulings = 16 // most numbers in one FindRuling
	ownPerFree = 4  // most projects of a key with --projects=own, for each one that is still free
)

// checkMayManageProject returns an error unless the leader may propose a command that changes or
// deletes the project id, or creates one if id is nil. The check of a repeated command has passed
// before. The creator of a project never changes, so the check still holds when the command is
// applied.
func (t *mountStream) checkMayManageProject(seq uint64, id *uint64) (err error) {
	const op = "manage projects"
	var repeated, exists bool
	var p state.Project
	t.all.view(func(v *state.View) {
		repeated = v.HasResult(t.sid, seq)
		if id != nil {
			p, exists = v.Project(lcfs.ProjectID(*id))
		}
	})
	switch right := t.projectRight(); {
	case repeated:
	case right == 0:
		err = missingRightError(op, "the right", "--projects")
	case id == nil || right == keys.RightProjects:
	case !exists || p.Deleted:
		err = lcfs.Errorf(op, lcfs.NotFound, "there is no such project")
	case p.Creator != t.memberKey:
		err = missingRightError(op, "the right over projects that another key has created", "--projects")
	}
	return err
}

func missingRightError(op, right, flag string) error {
	return lcfs.Errorf(op, lcfs.NotPermitted, "this machine's key lacks %s", right).
		WithRemedy("run 'lcfs key add %s RECIPIENT MEMBERKEY' on the machine that made the volume, "+
			"with the two values that 'lcfs key show' prints here", flag)
}

// prepareProjects makes a cluster that is new, or has just been upgraded, ready for its first
// project. If it fails, the command that follows says why.
func (t *mountStream) prepareProjects() {
	if t.projectRight() == 0 {
		return
	}
	sweep := false
	t.all.view(func(v *state.View) { sweep = !v.HasProjects() && v.NeedsSweep() })
	if sweep {
		_, _ = t.term.Propose(&state.Sweep{})
	}
}

// submitCreation is submit for a CreateProject, which counts as under way until it has a result.
func (q *commandPipeline) submitCreation(p *proposal) {
	q.t.prepareProjects()
	q.t.all.volumes.creating.Add(1)
	q.submit(p)
	wait := p.wait
	p.wait = func() (any, error) {
		defer q.t.all.volumes.creating.Add(-1)
		return wait()
	}
}

func (t *mountStream) buildCreateProject(seq uint64) (*state.CreateProject, error) {
	if err := t.checkMayManageProject(seq, nil); err != nil {
		return nil, err
	}
	k := &state.CreateProject{ID: lcfs.NewProjectID(), Creator: t.memberKey} // a repeated command gets its first number
	return k, t.checkProjectShare(seq, k.Creator)
}

// checkProjectShare keeps a further volume, or a key that may manage only its own projects, from
// using up the projects of the cluster. The other creations that are under way count as its own.
func (t *mountStream) checkProjectShare(seq uint64, creator [32]byte) (err error) {
	further := t.all.number != lcfs.FirstVolume
	if t.projectRight() == keys.RightProjects && !further {
		return nil
	}
	underWay := int(t.all.volumes.creating.Load()) - 1 // read first, so that none is missed
	t.all.view(func(v *state.View) {
		total := v.CountProjects() + underWay
		most := ownPerFree * (lcfs.MaxProjects - total)
		if total < most || v.HasResult(t.sid, seq) {
			return
		}
		if all, _ := v.Projects(0, lcfs.MaxProjects); further && len(all)+underWay >= most {
			err = lcfs.Errorf("create project", lcfs.Limit, "the volume has %d projects, which is its share of the cluster's", len(all))
		} else if own := v.CountProjectsOf(creator); own+underWay >= most {
			err = lcfs.Errorf("create project", lcfs.Limit,
				"this machine's key has %d projects, which is its share with --projects=own", own)
		}
	})
	return err
}

func (t *mountStream) buildSetProject(seq uint64, s *wire.SetProject) (*state.SetProject, error) {
	if err := t.checkMayManageProject(seq, &s.Project); err != nil {
		return nil, err
	}
	return projects.DecodeChange(s)
}

// statFS returns the figures for df, in a project or in the volume.
func (all *Mounts) statFS(id lcfs.ProjectID) *wire.StatFSReply {
	all.view(func(v *state.View) { id = cmp.Or(v.RulingProject(id), all.project) })
	reply := all.cfg.Chunks.StatFS(id)
	all.cfg.Chunks.LimitToShare(all.number, reply)
	if id != 0 {
		all.view(func(v *state.View) { reply = projects.StatFS(v, id, reply) })
	}
	return reply
}

func (all *Mounts) listProjects(after lcfs.ProjectID) *wire.Projects {
	page := []status.Project{} // so that an empty page is a list, not null
	var next lcfs.ProjectID
	all.view(func(v *state.View) {
		var found []status.Project
		found, next = projects.List(v, after)
		page = append(page, found...)
	})
	text, err := json.Marshal(page)
	if err != nil {
		panic(err) // the type has only numbers and text
	}
	return &wire.Projects{Json: text, Next: uint64(next)}
}

// addProjectRules completes the answer to a ReserveRoom.
func (all *Mounts) addProjectRules(answer *wire.Reservation, id lcfs.ProjectID) {
	all.view(func(v *state.View) {
		left := v.MetadataLeft(id)
		answer.Replicas, answer.MetadataLeft = uint32(v.AskedReplicas(id)), &left
		answer.NoSnapshots = v.Rules(id).NoSnapshots
	})
}

func (t *mountStream) answerRulingProjects(id uint64, numbers []uint64) {
	if len(numbers) > maxRulings {
		t.sendError(id, lcfs.Errorf("find projects", lcfs.Limit, "%d numbers, of at most %d", len(numbers), maxRulings))
		return
	}
	r := &wire.Ruling{}
	t.all.view(func(v *state.View) {
		for _, n := range numbers {
			r.Projects = append(r.Projects, uint64(v.RulingProject(lcfs.ProjectID(n))))
			r.Replicas = append(r.Replicas, uint32(v.AskedReplicas(lcfs.ProjectID(n))))
			r.NoSnapshots = append(r.NoSnapshots, v.Rules(lcfs.ProjectID(n)).NoSnapshots)
		}
	})
	t.out.push(&wire.Down{Id: id, Body: &wire.Down_Ruling{Ruling: r}})
}
