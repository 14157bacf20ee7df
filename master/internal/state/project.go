package state

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Project is the row of a project. Each inode has the number of its project, which only a move
// changes (move.go). A number without a row stands for the volume.
type Project struct {
	ID      lcfs.ProjectID
	Outer   lcfs.ProjectID // 0: the volume
	Top     lcfs.Ino       // the top directory; 0: no directory has claimed the number yet
	Label   string
	Created int64
	Creator [32]byte // the member's key in the keyring
	Domain  uint32   // of the keys that seal the project; always 0, the volume's
	// Deleted: the project has neither rules nor a border. The row goes with the last inode.
	Deleted bool
	Quota   lcfs.Amount // 0: no limit
	Own     Rules       // see View.Rules for the rules that hold
	// These totals include the inner projects.
	Used, Reserved lcfs.Amount
	Metadata       int64 // see metadata.go
}

// Rules are the rules of a project besides its quota.
type Rules struct {
	Replicas    uint8 // 0: as in the outer project
	NoSnapshots bool  // also holds for all inner projects
}

func amount(c *codec, a *lcfs.Amount) {
	u64(c, &a.Bytes)
	u64(c, &a.Files)
}

func (r *Rules) fields(c *codec) {
	u8(c, &r.Replicas)
	c.flag(&r.NoSnapshots)
}

func (p *Project) fields(c *codec) {
	u64(c, &p.ID)
	u64(c, &p.Outer)
	u64(c, &p.Top)
	str(c, &p.Label)
	u64(c, &p.Created)
	c.fixed(p.Creator[:])
	u32(c, &p.Domain)
	c.flag(&p.Deleted)
	amount(c, &p.Quota)
	p.Own.fields(c)
	amount(c, &p.Used)
	amount(c, &p.Reserved)
	if c.more(p.Metadata != 0) {
		u64(c, &p.Metadata)
	}
}

// CreateProject stores a project without rules and without a directory; Result.First is its number.
// The first directory that the session creates with this number becomes its top. Until then the
// project ends with the session. Limit: there are too many. Busy: Sweep has to run first.
type CreateProject struct {
	ID      lcfs.ProjectID
	Creator [32]byte
}

// SetProject changes the parts of a project that Parts names. A quota may be lower than the use.
// NotFound: the project is deleted. Invalid: a value is out of range.
type SetProject struct {
	ID    lcfs.ProjectID
	Parts ProjectParts
	Quota lcfs.Amount
	Rules Rules
	Label string
}

// ProjectParts is a set of the parts of a project.
type ProjectParts uint8

// The parts that SetProject changes. Their numbers are in the log.
const (
	PartBytes ProjectParts = 1 << iota
	PartFiles
	PartReplicas
	PartSnapshots
	PartLabel
)

// DeleteProject removes the rules and the border of a project. NotFound: it is deleted already.
type DeleteProject struct{ ID lcfs.ProjectID }

func (*CreateProject) kind() kind { return kindCreateProject }
func (*SetProject) kind() kind    { return kindSetProject }
func (*DeleteProject) kind() kind { return kindDeleteProject }

func (k *CreateProject) fields(c *codec) {
	u64(c, &k.ID)
	c.fixed(k.Creator[:])
}

func (k *SetProject) fields(c *codec) {
	u64(c, &k.ID)
	u8(c, &k.Parts)
	amount(c, &k.Quota)
	k.Rules.fields(c)
	str(c, &k.Label)
}

func (k *DeleteProject) fields(c *codec) { u64(c, &k.ID) }

func projectKey(id lcfs.ProjectID) []byte { return idKey(tProject, uint64(id)) }

// HasProjects reports whether any project has a row.
func (v *View) HasProjects() bool { return v.r.m.sys.Projects > 0 }

// CountProjects returns the number of projects with a row.
func (v *View) CountProjects() int { return int(v.r.m.sys.Projects) }

// CountProjectsOf returns how many of these projects a key has created. It reads all of them.
func (v *View) CountProjectsOf(creator [32]byte) (n int) {
	for _, p := range all(v.r, key(tProject), parse[Project]) {
		if p.Creator == creator {
			n++
		}
	}
	return n
}

// Project returns the row of a project, which may be deleted or lack a directory.
func (v *View) Project(id lcfs.ProjectID) (Project, bool) { return v.r.project(id) }

// Projects returns at most limit rows of projects with numbers above after, in order.
func (v *View) Projects(after lcfs.ProjectID, limit int) (page []Project, more bool) {
	return rows(v.r, key(tProject), nextKey(projectKey(after)), limit, parse[Project])
}

// ProjectChain returns a project and all projects around it, from the inside out.
func (v *View) ProjectChain(id lcfs.ProjectID) []Project { return v.r.chain(id) }

// RulingProject returns the project whose border surrounds the inodes with a number: the innermost
// one that is not deleted, or 0.
func (v *View) RulingProject(id lcfs.ProjectID) lcfs.ProjectID { return v.r.ruling(id) }

// Rules returns the rules that hold for the inodes with a number. 0 gives the rules of the volume.
func (v *View) Rules(id lcfs.ProjectID) Rules { return v.r.rules(id) }

func (r *reader) project(id lcfs.ProjectID) (Project, bool) {
	if id == 0 {
		return Project{}, false
	}
	return row(r, projectKey(id), parse[Project])
}

func (r *reader) chain(id lcfs.ProjectID) (chain []Project) {
	for p, ok := r.project(id); ok; p, ok = r.project(p.Outer) {
		chain = append(chain, p)
	}
	return chain
}

func (r *reader) ruling(id lcfs.ProjectID) lcfs.ProjectID {
	for p, ok := r.project(id); ok; p, ok = r.project(p.Outer) {
		if !p.Deleted {
			return p.ID
		}
	}
	return 0
}

func (r *reader) rules(id lcfs.ProjectID) (rules Rules) {
	chain := r.chain(id)
	for _, p := range chain {
		rules.NoSnapshots = rules.NoSnapshots || p.Own.NoSnapshots
	}
	cluster, _ := r.cluster()
	rules.Replicas = uint8(Rule(askedReplicas(chain)).Replicas(cluster.Settings))
	return rules
}

// ledger changes the rows of projects and of their reservations (reservation.go).
type ledger struct{ *history }

func (l ledger) putProject(p *Project) { l.putRecord(projectKey(p.ID), p) }

func (l ledger) create(sid lcfs.SessionID, k *CreateProject) *Result {
	sys := &l.m.sys
	switch {
	case sys.format < indexedSys:
		return refuse(lcfs.Busy, "the masters have just been upgraded; try again in a minute")
	case l.get(meta.Inodes.Key(lcfs.RootIno)) == nil:
		// a new root may name any parent, so a project in the same commit could lie in itself
		return refuse(lcfs.Invalid, "the volume has no root yet")
	case sys.Projects >= lcfs.MaxProjects:
		return refuse(lcfs.Limit, "there are as many projects as there can be")
	case k.ID == 0 || l.get(projectKey(k.ID)) != nil:
		return refuse(lcfs.Exist, "another project has this number")
	}
	sys.format = max(sys.format, projectSys)
	if sys.Projects == 0 && l.clusterVersion() >= Release7 { // no row lies in a project
		sys.countUpTo(allRowsCounted)
	}
	sys.Projects++
	l.putProject(&Project{ID: k.ID, Created: l.now, Creator: k.Creator})
	// the empty reservation says which session may claim the number
	l.putRecord(reservationKey(k.ID, sid), &Reservation{Project: k.ID, Session: sid, Renewed: l.now})
	return &Result{First: lcfs.Ino(k.ID)}
}

func (l ledger) set(k *SetProject) *Result {
	p, ok := l.project(k.ID)
	switch {
	case !ok || p.Deleted:
		return refuse(lcfs.NotFound, noProject)
	case !k.Quota.Covers(lcfs.Amount{}) || !unlimited.Covers(k.Quota):
		return refuse(lcfs.Invalid, "the quota is out of range")
	case k.Rules.Replicas > lcfs.MaxReplicas:
		return refuse(lcfs.Invalid, outOfRange)
	case !validLabel(k.Label):
		return refuse(lcfs.Invalid, "the label is too long, or is not one line of text")
	}
	if k.Parts&PartBytes != 0 {
		p.Quota.Bytes = k.Quota.Bytes
	}
	if k.Parts&PartFiles != 0 {
		p.Quota.Files = k.Quota.Files
	}
	if k.Parts&PartReplicas != 0 && p.Own.Replicas != k.Rules.Replicas {
		p.Own.Replicas = k.Rules.Replicas
		stakes{&l.chunkSet}.beginChange(&p)
	}
	if k.Parts&PartSnapshots != 0 {
		p.Own.NoSnapshots = k.Rules.NoSnapshots
	}
	if k.Parts&PartLabel != 0 {
		p.Label = k.Label
	}
	l.putProject(&p)
	return &Result{}
}

const noProject = "there is no such project"

func validLabel(s string) bool {
	return len(s) <= lcfs.MaxProjectLabel && utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}

func (l ledger) delete(id lcfs.ProjectID) *Result {
	p, ok := l.project(id)
	switch {
	case !ok || p.Deleted:
		return refuse(lcfs.NotFound, noProject)
	case p.Top == 0:
		l.remove(id)
	default:
		if p.Own.Replicas != 0 {
			stakes{&l.chunkSet}.beginChange(&p)
		}
		p.Deleted, p.Label, p.Quota, p.Own = true, "", lcfs.Amount{}, Rules{}
		l.putProject(&p)
		for _, r := range all(&l.reader, key(tReservation), parse[Reservation]) {
			if l.ruling(r.Project) == 0 { // ReserveRoom refuses this number from now on
				l.hold(r, lcfs.Amount{})
			}
		}
	}
	return &Result{}
}

// free subtracts freed extents and inodes from the use of a project. A project goes with its last
// inode.
func (l ledger) free(id lcfs.ProjectID, freed lcfs.Amount) {
	chain := l.chain(id)
	l.count(chain, lcfs.Amount{}.Sub(freed), lcfs.Amount{})
	for _, p := range chain {
		if p.Used.Files == 0 {
			l.remove(p.ID)
		}
	}
}

// remove deletes the rows of a project without inodes.
func (l ledger) remove(id lcfs.ProjectID) {
	for _, r := range l.reservations(id) {
		l.hold(r, lcfs.Amount{})
	}
	l.del(projectKey(id))
	l.m.sys.Projects--
}

// count adds to the totals of all projects of a chain, and stores them.
func (l ledger) count(chain []Project, used, reserved lcfs.Amount) {
	if used == (lcfs.Amount{}) && reserved == (lcfs.Amount{}) {
		return
	}
	for i := range chain {
		p := &chain[i]
		p.Used, p.Reserved = p.Used.Add(used), p.Reserved.Add(reserved)
		l.putProject(p)
	}
}
