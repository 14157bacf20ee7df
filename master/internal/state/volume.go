package state

import (
	"slices"

	"lcfs/pkg/lcfs"
)

// Volume is the row of a further volume. The first volume has none.
type Volume struct {
	Number  lcfs.VolumeNumber
	Name    string
	Project lcfs.ProjectID // has the volume's use, quota and rules; its top is the root
	Created int64
	Ranges  int64 // of inode numbers that its sessions have got
	// Tolerated is the metadata that the volume had when its quota was last set.
	Tolerated int64
	// Destroyed: the volume gets no new session, and FreeVolume deletes its rows.
	Destroyed bool
	stage     uint8  // index in freeingStages
	resume    string // key at which the stage goes on
}

func (v *Volume) fields(c *codec) {
	u32Field(c, &v.Number)
	stringField(c, &v.Name)
	u64Field(c, &v.Project)
	u64Field(c, &v.Created)
	u64Field(c, &v.Ranges)
	u64Field(c, &v.Tolerated)
	c.boolField(&v.Destroyed)
	u8Field(c, &v.stage)
	stringField(c, &v.resume)
}

// CreateVolume creates a further volume without a keyring and without a root; Result.First is its
// number. Exist: a volume has this name. Limit: there are too many volumes or projects. Busy: Sweep
// has to run first. Invalid: the name or a value is out of range.
type CreateVolume struct {
	Name    string
	Project lcfs.ProjectID // from lcfs.NewProjectID
	Quota   lcfs.Amount
	Rules   Rules
}

// SetVolume is SetProject for the project of a volume, which no session may change. NotFound: the
// volume is destroyed.
type SetVolume struct {
	Number lcfs.VolumeNumber
	Parts  ProjectParts
	Quota  lcfs.Amount
	Rules  Rules
}

func (*CreateVolume) kind() kind { return kindCreateVolume }
func (*SetVolume) kind() kind    { return kindSetVolume }

func (k *CreateVolume) fields(c *codec) {
	stringField(c, &k.Name)
	u64Field(c, &k.Project)
	amountField(c, &k.Quota)
	k.Rules.fields(c)
}

func (k *SetVolume) fields(c *codec) {
	u32Field(c, &k.Number)
	u8Field(c, &k.Parts)
	amountField(c, &k.Quota)
	k.Rules.fields(c)
}

// volumeField writes or reads a volume's number at the end of a record. The first volume's is left
// out.
func volumeField(c *codec, n *lcfs.VolumeNumber) {
	if c.hasOptionalField(*n != lcfs.FirstVolume) {
		if u32Field(c, n); *n == lcfs.FirstVolume { // a record has one encoding
			c.in.Fail()
		}
	}
}

// volumeKey returns the key of a volume's row in a table, or the prefix of its rows there.
func volumeKey(t table, n lcfs.VolumeNumber) []byte { return be.AppendUint32(tableKey(t), uint32(n)) }

// Volumes returns the further volumes, oldest first, including destroyed ones that still have rows.
func (v *View) Volumes() []Volume { return v.r.volumes() }

// Volume returns a further volume, which may be destroyed.
func (v *View) Volume(n lcfs.VolumeNumber) (Volume, bool) { return v.r.furtherVolume(n) }

// VolumeNamed is Volume for a name.
func (v *View) VolumeNamed(name string) (Volume, bool) {
	for _, row := range v.Volumes() {
		if row.Name == name {
			return row, true
		}
	}
	return Volume{}, false
}

// HasVolume reports whether a volume exists and is not destroyed. The first one always does.
func (v *View) HasVolume(n lcfs.VolumeNumber) bool { return v.r.hasVolume(n) }

// IsFutureVolume reports whether a later command may still create a volume with this number.
func (v *View) IsFutureVolume(n lcfs.VolumeNumber) bool { return uint64(n) >= v.r.m.totals.NextRange }

// HasHadVolumes reports whether a further volume exists or has existed.
func (v *View) HasHadVolumes() bool { return v.r.m.totals.format >= volumeFormat }

func (r *reader) volumes() []Volume { return readAllRows(r, tableKey(tVolume), parseRecord[Volume]) }

func (r *reader) furtherVolume(n lcfs.VolumeNumber) (Volume, bool) {
	if n == lcfs.FirstVolume {
		return Volume{}, false
	}
	return readRow(r, volumeKey(tVolume, n), parseRecord[Volume])
}

func (r *reader) hasVolume(n lcfs.VolumeNumber) bool {
	row, ok := r.furtherVolume(n)
	return n == lcfs.FirstVolume || ok && !row.Destroyed
}

// IsVolume reports whether the project is a whole further volume.
func (p *Project) IsVolume() bool { return p.Volume != lcfs.FirstVolume && p.Top == p.Volume.Root() }

const noVolume = "the volume is destroyed"

// applyVolumeCommand applies the operator's commands about further volumes.
func (t *tx) applyVolumeCommand(cmd Command) *Result {
	switch k := cmd.(type) {
	case *CreateVolume:
		return t.createVolume(k)
	case *SetVolume:
		return t.setVolume(k)
	case *DestroyVolume:
		return t.destroyVolume(k.Number)
	case *FreeVolume:
		return t.freeVolume(k.Number)
	}
	return refuseCommand(lcfs.Invalid, "only a session can do this")
}

func (t *tx) putVolume(v *Volume) { t.putRecord(volumeKey(tVolume, v.Number), v) }

func (t *tx) createVolume(k *CreateVolume) *Result {
	others := t.volumes()
	switch name, err := lcfs.ParseVolumeName(k.Name); {
	case err != nil || name != k.Name:
		return refuseCommand(lcfs.Invalid, "not a name for a volume")
	case !(&View{&t.reader}).HeldRangesKnown(): // FreeVolume needs ClassHeld
		return refuseCommand(lcfs.Busy, justUpgraded)
	case slices.ContainsFunc(others, func(v Volume) bool { return v.Name == k.Name }):
		return refuseCommand(lcfs.Exist, "there is a volume of this name")
	case len(others) >= lcfs.MaxVolumes:
		return refuseCommand(lcfs.Limit, "there are as many volumes as there can be")
	}
	n := lcfs.VolumeNumber(t.m.totals.NextRange)
	if r := t.allocateInodeRange(rangeOwner{Volume: n}, 1); r.Kind != 0 {
		return r
	}
	own := &Project{ID: k.Project, Top: n.Root(), Label: k.Name, Created: t.now, Volume: n}
	if r := (projectLedger{&t.history}).addProject(own); r != nil {
		return r
	}
	t.m.totals.format = max(t.m.totals.format, volumeFormat)
	t.putVolume(&Volume{Number: n, Name: k.Name, Project: k.Project, Created: t.now})
	r := t.setVolume(&SetVolume{Number: n, Parts: ^ProjectParts(0), Quota: k.Quota, Rules: k.Rules})
	r.First = lcfs.Ino(n)
	return r
}

func (t *tx) setVolume(k *SetVolume) *Result {
	v, ok := t.furtherVolume(k.Number)
	if !ok || v.Destroyed {
		return refuseCommand(lcfs.NotFound, noVolume)
	}
	if k.Parts&(PartBytes|PartFiles) != 0 {
		p, _ := t.project(v.Project)
		v.Tolerated = p.Metadata
		t.putVolume(&v)
	}
	return projectLedger{&t.history}.setProject(
		&SetProject{ID: v.Project, Parts: k.Parts &^ PartLabel, Quota: k.Quota, Rules: k.Rules})
}
