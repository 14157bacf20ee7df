package events

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// The subjects of a project are these words and its id.
const (
	projectSubject  = "project "       // level: the limits of bytes and of files; next line: the label
	bytesSubject    = "project-bytes " // level: the mark that the use has reached; no value below all
	filesSubject    = "project-files "
	metadataSubject = "project-metadata "
	offSubject      = "project-snapshots " // has a value while the project's snapshots are off
)

// marks are the percentages of a quota that are events, the highest first.
var marks = []struct {
	percent int
	kind    string
}{{status.Full, "quota-full"}, {status.NearlyFull, "quota-95"}, {status.Filling, "quota-80"}}

// markSlack is the number of percent by which the use must fall below a mark to leave it.
const markSlack = 2

// addProjects adds the projects, their quotas and how full they are. There may be thousands, so it
// adds only the facts that differ from the recorded values.
func (f *facts) addProjects() {
	there := make(map[string]bool, len(f.Projects))
	for i := range f.Projects {
		p := &f.Projects[i]
		id := p.ID.String()
		there[id] = true
		f.addRulesAndUse(p, id)
	}
	var gone []string
	for subject := range f.known {
		for _, kind := range [...]string{projectSubject, bytesSubject, filesSubject, metadataSubject, offSubject} {
			if id, is := strings.CutPrefix(subject, kind); is && !there[id] && id != wholeVolume {
				gone = append(gone, subject)
			}
		}
	}
	slices.Sort(gone)
	for _, subject := range gone {
		fact := fact{subject: subject}
		if id, is := strings.CutPrefix(subject, projectSubject); is {
			var p status.Project
			_ = p.ID.UnmarshalText([]byte(id)) // the subject was made from an id
			_, p.Label, _ = strings.Cut(f.known[subject], "\n")
			fact.event = newEvent("project-deleted", "", id, "project %s was deleted", p.Name())
		}
		f.list = append(f.list, fact)
	}
}

// addRulesAndUse adds all facts about one project.
func (f *facts) addRulesAndUse(p *status.Project, id string) {
	f.addProject(p, id)
	f.addProjectSnapshots(p, id)
	f.addQuota(p, bytesSubject+id, p.Bytes, describeBytes)
	f.addQuota(p, filesSubject+id, p.Files, describeFiles)
	f.addQuota(p, metadataSubject+id, p.Metadata, describeBytes)
}

// nameProject names a project in a sentence. A project without an id stands for a whole volume.
func nameProject(p *status.Project) string {
	if p.ID == 0 {
		return "volume " + p.Label
	}
	return "project " + p.Name()
}

// addProject adds that a project exists, and its limits.
func (f *facts) addProject(p *status.Project, id string) {
	fact := fact{subject: projectSubject + id,
		value: strconv.FormatInt(p.Bytes.Limit, 10) + " " + strconv.FormatInt(p.Files.Limit, 10) + "\n" + p.Label}
	now := lcfs.Amount{Bytes: p.Bytes.Limit, Files: p.Files.Limit}
	switch known := f.known[fact.subject]; known {
	case fact.value:
		return
	case "":
		fact.membership = true
		fact.event = newEvent("project-created", "", id, "%s was created, with %s", nameProject(p), describeQuota(now))
	default:
		var before lcfs.Amount
		_, _ = fmt.Sscan(levelOf(known), &before.Bytes, &before.Files) // on an error both stay 0
		fact.event = newEvent("project-quota", "", id, "%s has %s now, and had %s", nameProject(p), describeQuota(now),
			describeQuota(before))
	}
	f.list = append(f.list, fact)
}

// addProjectSnapshots adds whether snapshots leave a project out. An intruder would want that
// unseen.
func (f *facts) addProjectSnapshots(p *status.Project, id string) {
	fact, text := fact{subject: offSubject + id}, "new snapshots include %s again"
	if !p.Snapshots {
		fact.value, text = "off", "new snapshots leave %s out"
	}
	if fact.value != f.known[fact.subject] {
		fact.event = newEvent("project-snapshots", "", id, text, nameProject(p))
		f.list = append(f.list, fact)
	}
}

// addQuota adds the highest mark that a project's bytes, files or metadata have reached.
func (f *facts) addQuota(p *status.Project, subject string, q status.Quota, describe func(int64) string) {
	before := 0
	if known := f.known[subject]; known != "" {
		before, _ = strconv.Atoi(known)
	}
	percent, reached, kind := q.Percent(), 0, ""
	for _, m := range marks {
		if at := float64(m.percent); percent >= at || before >= m.percent && percent >= at-markSlack {
			reached, kind = m.percent, m.kind
			break
		}
	}
	if reached == before {
		return
	}
	fact, id := fact{subject: subject}, p.ID.String()
	if reached > 0 {
		fact.value = strconv.Itoa(reached)
	}
	use := describe(q.Used) + ", without a limit"
	if q.Limit > 0 {
		use = describe(q.Used) + " of " + describe(q.Limit)
	}
	if strings.HasPrefix(subject, metadataSubject) {
		use += ", for metadata"
	}
	switch {
	case reached < before:
		fact.after = stays
		fact.event = newEvent("quota-eased", "", id, "%s has more room again: it uses %s", nameProject(p), use)
	case reached == status.Full:
		fact.event = newEvent(kind, "", id, "%s is full: it uses %s", nameProject(p), use)
	default:
		fact.event = newEvent(kind, "", id, "%s is %d %% full: it uses %s", nameProject(p), int(percent), use)
	}
	f.list = append(f.list, fact)
}

func describeBytes(n int64) string { return status.Size(uint64(n)) }
func describeFiles(n int64) string { return units.Count(uint64(n), "file") }

func describeQuota(limit lcfs.Amount) string {
	var parts []string
	if limit.Bytes > 0 {
		parts = append(parts, describeBytes(limit.Bytes))
	}
	if limit.Files > 0 {
		parts = append(parts, describeFiles(limit.Files))
	}
	if parts == nil {
		return "no quota"
	}
	return "a quota of " + strings.Join(parts, " and ")
}
