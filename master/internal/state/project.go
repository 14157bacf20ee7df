package state

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// Project is the row of a project. Each inode has the number of its project, which only a move
// changes (project_move.go). A number without a row stands for the volume.
type Project struct {
	ID      lcfs.ProjectID
	Outer   lcfs.ProjectID // 0: the volume
	Top     lcfs.Ino       // the top directory; 0: no directory has claimed the number yet
	Label   string
	Created int64
	Creator [32]byte // the member's key in the keyring
	Volume  lcfs.VolumeNumber
	// Deleted: the project has neither rules nor a border. The row goes with the last inode.
	Deleted bool
	Quota   lcfs.Amount // 0: no limit
	Own     Rules       // see View.Rules for the rules that hold
	// These totals include the inner projects.
	Used, Reserved lcfs.Amount
	Metadata       int64 // see project_metadata.go
}

// Rules are the rules of a project besides its quota.
type Rules struct {
	Replicas    uint8 // 0: as in the outer project
	NoSnapshots bool  // also holds for all inner projects
}

func amountField(c *codec, a *lcfs.Amount) {
	u64Field(c, &a.Bytes)
	u64Field(c, &a.Files)
}

func (r *Rules) fields(c *codec) {
	u8Field(c, &r.Replicas)
	c.boolField(&r.NoSnapshots)
}

func (p *Project) fields(c *codec) {
	u64Field(c, &p.ID)
	u64Field(c, &p.Outer)
	u64Field(c, &p.Top)
	stringField(c, &p.Label)
	u64Field(c, &p.Created)
	c.arrayField(p.Creator[:])
	u32Field(c, &p.Volume)
	c.boolField(&p.Deleted)
	amountField(c, &p.Quota)
	p.Own.fields(c)
	amountField(c, &p.Used)
	amountField(c, &p.Reserved)
	if c.hasOptionalField(p.Metadata != 0) {
		u64Field(c, &p.Metadata)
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
	u64Field(c, &k.ID)
	c.arrayField(k.Creator[:])
}

func (k *SetProject) fields(c *codec) {
	u64Field(c, &k.ID)
	u8Field(c, &k.Parts)
	amountField(c, &k.Quota)
	k.Rules.fields(c)
	stringField(c, &k.Label)
}

func (k *DeleteProject) fields(c *codec) { u64Field(c, &k.ID) }

func projectKey(id lcfs.ProjectID) []byte { return idKey(tProject, uint64(id)) }

// HasProjects reports whether any project has a row.
func (v *View) HasProjects() bool { return v.r.m.totals.Projects > 0 }

// CountProjects returns the number of projects with a row.
func (v *View) CountProjects() int { return int(v.r.m.totals.Projects) }

// CountProjectsOf returns how many of the view's projects a key has created. It reads all projects.
func (v *View) CountProjectsOf(creator [32]byte) (n int) {
	for _, p := range readAllRows(v.r, tableKey(tProject), parseRecord[Project]) {
		if p.Creator == creator && !v.r.hidesVolume(p.Volume) {
			n++
		}
	}
	return n
}

// Project returns the row of a project, which may be deleted or lack a directory.
func (v *View) Project(id lcfs.ProjectID) (Project, bool) { return v.r.project(id) }

// Projects returns at most limit rows of projects with numbers above after, in order.
func (v *View) Projects(after lcfs.ProjectID, limit int) (page []Project, more bool) {
	v.r.scan(tableKey(tProject), nextKey(projectKey(after)), func(key, val []byte) bool {
		if p := mustParse(key, val, parseRecord[Project]); !v.r.hidesVolume(p.Volume) {
			if more = len(page) >= limit; !more {
				page = append(page, p)
			}
		}
		return !more
	})
	return page, more
}

// ProjectChain returns a project and all projects around it, from the inside out.
func (v *View) ProjectChain(id lcfs.ProjectID) []Project { return v.r.projectChain(id) }

// RulingProject returns the project whose border surrounds the inodes with a number: the innermost
// one that is not deleted, or 0.
func (v *View) RulingProject(id lcfs.ProjectID) lcfs.ProjectID { return v.r.rulingProject(id) }

// Rules returns the rules that hold for the inodes with a number. 0 gives the rules of the volume.
func (v *View) Rules(id lcfs.ProjectID) Rules { return v.r.effectiveRules(id) }

func (r *reader) project(id lcfs.ProjectID) (Project, bool) {
	if id == 0 {
		return Project{}, false
	}
	if p, ok := readRow(r, projectKey(id), parseRecord[Project]); ok && !r.hidesVolume(p.Volume) {
		return p, true
	}
	return Project{}, false
}

func (r *reader) projectChain(id lcfs.ProjectID) (chain []Project) {
	for p, ok := r.project(id); ok; p, ok = r.project(p.Outer) {
		chain = append(chain, p)
	}
	return chain
}

// depthOf returns the length of a chain without the project that is a whole volume.
func depthOf(chain []Project) int {
	if n := len(chain); n > 0 && chain[n-1].IsVolume() {
		return n - 1
	}
	return len(chain)
}

func (r *reader) rulingProject(id lcfs.ProjectID) lcfs.ProjectID {
	for p, ok := r.project(id); ok; p, ok = r.project(p.Outer) {
		if !p.Deleted {
			return p.ID
		}
	}
	return 0
}

func (r *reader) effectiveRules(id lcfs.ProjectID) (rules Rules) {
	chain := r.projectChain(id)
	for _, p := range chain {
		rules.NoSnapshots = rules.NoSnapshots || p.Own.NoSnapshots
	}
	cluster, _ := r.cluster()
	rules.Replicas = uint8(Rule(askedReplicas(chain)).Replicas(cluster.Settings))
	return rules
}

// projectLedger changes the rows of projects and of their reservations (project_reservation.go).
type projectLedger struct{ *history }

func (l projectLedger) putProject(p *Project) { l.putRecord(projectKey(p.ID), p) }

const justUpgraded = "the masters have just been upgraded; try again in a minute"

func (l projectLedger) createProject(sid lcfs.SessionID, k *CreateProject) *Result {
	switch {
	case l.m.totals.format < indexedFormat:
		return refuseCommand(lcfs.Busy, justUpgraded)
	case l.get(meta.Inodes.Key(l.volume.Root())) == nil:
		// a new root may name any parent, so a project in the same commit could lie in itself
		return refuseCommand(lcfs.Invalid, "the volume has no root yet")
	}
	if r := l.addProject(&Project{ID: k.ID, Created: l.now, Creator: k.Creator, Volume: l.volume}); r != nil {
		return r
	}
	// the empty reservation says which session may claim the number
	l.putRecord(reservationKey(k.ID, sid), &Reservation{Project: k.ID, Session: sid, Renewed: l.now})
	return &Result{First: lcfs.Ino(k.ID)}
}

// addProject stores a new project. It returns nil unless it refuses.
func (l projectLedger) addProject(p *Project) *Result {
	totals := &l.m.totals
	switch {
	case totals.Projects >= lcfs.MaxProjects:
		return refuseCommand(lcfs.Limit, "there are as many projects as there can be")
	case p.ID == 0 || l.get(projectKey(p.ID)) != nil:
		return refuseCommand(lcfs.Exist, "another project has this number")
	}
	totals.format = max(totals.format, projectFormat)
	if totals.Projects == 0 && l.clusterVersion() >= WithMetadataCounts { // no row lies in a project
		totals.setCountedUpTo(allRowsCounted)
	}
	totals.Projects++
	l.putProject(p)
	return nil
}

func (l projectLedger) setProject(k *SetProject) *Result {
	p, ok := l.project(k.ID)
	switch {
	case !ok || p.Deleted:
		return refuseCommand(lcfs.NotFound, noProject)
	case !k.Quota.Covers(lcfs.Amount{}) || !unlimited.Covers(k.Quota):
		return refuseCommand(lcfs.Invalid, "the quota is out of range")
	case k.Rules.Replicas > lcfs.MaxReplicas:
		return refuseCommand(lcfs.Invalid, outOfRange)
	case !isValidLabel(k.Label):
		return refuseCommand(lcfs.Invalid, "the label is too long, or is not one line of text")
	}
	if k.Parts&PartBytes != 0 {
		p.Quota.Bytes = k.Quota.Bytes
	}
	if k.Parts&PartFiles != 0 {
		p.Quota.Files = k.Quota.Files
	}
	if k.Parts&PartReplicas != 0 && p.Own.Replicas != k.Rules.Replicas {
		p.Own.Replicas = k.Rules.Replicas
		stakes{&l.chunkSet}.beginRuleChange(&p)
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

func isValidLabel(s string) bool {
	return len(s) <= lcfs.MaxProjectLabel && utf8.ValidString(s) && !strings.ContainsFunc(s, unicode.IsControl)
}

func (l projectLedger) deleteProject(id lcfs.ProjectID) *Result {
	p, ok := l.project(id)
	switch {
	case !ok || p.Deleted:
		return refuseCommand(lcfs.NotFound, noProject)
	case p.Top == 0:
		l.removeProjectRows(id)
	default:
		if p.Own.Replicas != 0 {
			stakes{&l.chunkSet}.beginRuleChange(&p)
		}
		p.Deleted, p.Label, p.Quota, p.Own = true, "", lcfs.Amount{}, Rules{}
		l.putProject(&p)
		for _, r := range readAllRows(&l.reader, tableKey(tReservation), parseRecord[Reservation]) {
			if l.rulingProject(r.Project) == 0 { // ReserveRoom refuses this number from now on
				l.resizeReservation(r, lcfs.Amount{})
			}
		}
	}
	return &Result{}
}

// subtractUsage subtracts freed extents and inodes from the use of a project. A project goes with
// its last inode.
func (l projectLedger) subtractUsage(id lcfs.ProjectID, freed lcfs.Amount) (removed []Project) {
	chain := l.projectChain(id)
	l.addUsage(chain, lcfs.Amount{}.Sub(freed), lcfs.Amount{})
	for _, p := range chain {
		if p.Used.Files == 0 && !p.IsVolume() {
			l.removeProjectRows(p.ID)
			removed = append(removed, p)
		}
	}
	return removed
}

// removeProjectRows deletes the rows of a project without inodes.
func (l projectLedger) removeProjectRows(id lcfs.ProjectID) {
	for _, r := range l.reservations(id) {
		l.resizeReservation(r, lcfs.Amount{})
	}
	l.del(projectKey(id))
	l.m.totals.Projects--
}

// addUsage adds to the totals of all projects of a chain, and stores them.
func (l projectLedger) addUsage(chain []Project, used, reserved lcfs.Amount) {
	if used == (lcfs.Amount{}) && reserved == (lcfs.Amount{}) {
		return
	}
	for i := range chain {
		p := &chain[i]
		p.Used, p.Reserved = p.Used.Add(used), p.Reserved.Add(reserved)
		l.putProject(p)
	}
}
