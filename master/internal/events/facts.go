package events

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// A fact must last for one of these times before it becomes an event.
const (
	briefly = 5 * time.Second  // a single slow connection is no event
	stays   = 10 * time.Second // a new leader hears from all members within this time
)

// ClusterView is the cluster at one moment: its status, and the facts that only events need.
type ClusterView struct {
	*status.Cluster
	status.MountEvents
	Room
	LeaderID     lcfs.ServerID // Masters lacks a drained master that still leads
	MountsListed time.Time     // when Mounts was filled
	sameMounts   bool          // the previous round has handled this list of mounts

	MountEventsOf map[lcfs.VolumeNumber]status.MountEvents // of further volumes

	Named       []Snapshot // the snapshots that stay until an operator deletes them
	Yielded     time.Time  // when this leader last deleted a snapshot early; zero: never
	Settings    map[string]string
	Keyring     string            // identifies the version of the keyring; "": there is none
	Keys        map[uint64]string // the labels in the keyring, by slot
	Authority   string            // identifies the certificate authority
	Incarnation uint16            // rises when the masters go back to an earlier state
	Lost        *Lost             // the changes that were lost then; nil: unknown

	RecentYield RecentYield // zero: none has given way under this leader
}

// RecentYield is a recent snapshot that has given way.
type RecentYield struct {
	Name string
	At   time.Time
}

// Snapshot is a snapshot that a person has taken.
type Snapshot struct {
	Number uint64
	Name   string
	By     string // who has taken it; "": unknown
}

// facts derives the list of facts from a view and from the recorded values.
type facts struct {
	*ClusterView
	known map[string]string
	now   time.Time
	list  []fact

	disks, damaging map[string][]string // the recorded subjects of disks, by server
}

// collectFacts returns the present value of every subject, each with the event for a change to that
// value.
func (s *ClusterView) collectFacts(known map[string]string, now time.Time) []fact {
	viewOf := s.splitByVolume()
	f := &facts{ClusterView: viewOf(&status.Volume{}), known: known, now: now}
	f.disks, f.damaging = f.groupByServer("disk"), f.groupByServer("damage")
	f.addLeader()
	f.addIncarnation()
	for i := range s.Masters {
		f.addMaster(&s.Masters[i])
	}
	for i := range s.Chunkservers {
		f.addChunkserver(&s.Chunkservers[i])
	}
	for _, id := range s.LeftMasters {
		f.addServerState(id, status.Left, "", 0)
	}
	f.addClients()
	f.addSnapshots()
	f.addProjects()
	f.addVolumes(viewOf)
	f.addSettings()
	f.addMissingReplicas()
	f.addRebalancing()
	f.addCoding()
	f.addOffsite()
	f.addWatchers()
	f.addHealth()
	return f.list
}

// addClients adds the facts about a volume's machines and mounts.
func (f *facts) addClients() {
	for _, id := range f.ShutOut {
		f.list = append(f.list, fact{subject: "server " + string(id), value: status.Left, membership: true,
			event: newEvent("server-removed", id, "", "%s has been shut out", id)})
	}
	if !f.sameMounts {
		f.addMounts()
		f.addTakeovers()
	}
	f.addLostChanges()
	f.addLosses("stores", f.LostPages, "%s lost bytes that programs had stored through memory mappings: "+
		"a project or the cluster is full, and the mount's log names the files")
	f.addLosses("changes", f.LostFiles, "%s lost changes that neither the servers nor its own disk could take: "+
		"the mount's log names the files")
}

// recordedSubjects returns the recorded subjects of one kind, sorted.
func (f *facts) recordedSubjects(kind string) (subjects []string) {
	for subject := range f.known {
		if strings.HasPrefix(subject, kind+" ") {
			subjects = append(subjects, subject)
		}
	}
	slices.Sort(subjects)
	return subjects
}

func (f *facts) addLeader() {
	fact := fact{subject: "leader", value: string(f.LeaderID)}
	if before := f.known["leader"]; before != "" {
		fact.event = newEvent("leader", f.LeaderID, "", "%s leads the masters now, after %s", f.LeaderID, before)
	}
	f.list = append(f.list, fact)
}

func (f *facts) addMaster(m *status.Master) {
	f.addDuplicate(m.ID, m.Host, m.Addr, m.Duplicate)
	switch {
	case m.Unreachable:
		f.list = append(f.list, fact{subject: "server " + string(m.ID), value: "unreachable", after: briefly,
			event: newEvent("server-unreachable", m.ID, m.Addr, "%s runs, but other masters cannot connect to its port %s: "+
				"open it in the firewall", m.Name(), m.Port())})
	case m.Stalled:
		f.addServerState(m.ID, status.Dead, "its port is open, but it stores no changes", stays)
	case !m.Alive && !m.Leader:
		f.addServerState(m.ID, status.Dead, "", briefly)
	case m.Votes || m.AwaitsThird:
		f.addServerState(m.ID, status.Alive, "", 0)
	default: // the master is still catching up
		return
	}
	if m.Size == 0 { // the master has not answered this leader yet
		return
	}
	fact := fact{subject: "kept " + string(m.ID)}
	if m.Kept != "" && m.Until != nil {
		fact.value = m.Kept
		fact.event = newEvent("master-parted", m.ID, m.Kept, "%s had changes up to %s that the other masters lack: "+
			"they are in %s there", m.ID, m.Until.Format(time.DateTime), m.Kept)
	}
	f.list = append(f.list, fact)
}

func (f *facts) addChunkserver(c *status.Chunkserver) {
	state := c.State
	switch {
	case c.NeverServed || state == status.Unknown:
		return
	case state == status.Suspect && c.Leaving:
		state = status.Draining
	case state == status.Suspect: // a suspicion is no event
		state = status.Alive
	}
	f.addServerState(c.ID, state, c.Silence, 0)
	f.addDataPort(c)
	f.addDuplicate(c.ID, c.Host, c.Addr, c.Duplicate)
	if c.Reported && state != status.Left {
		f.addFailedDisks(c)
		f.addDamagingDisks(c)
	}
}

// addServerState adds the state of a server, which has to last for after. why is the reason of a
// death.
func (f *facts) addServerState(id lcfs.ServerID, state, why string, after time.Duration) {
	subject := "server " + string(id)
	var kind, text string
	switch before := f.known[subject]; {
	case state == status.Alive && (before == "" || before == status.Left):
		kind, text = "joined", "has joined"
	case state == status.Alive && before == status.Draining:
		kind, text = "kept", "is not drained any more, and takes part as before"
	case state == status.Alive:
		kind, text = "back", "is back"
	case state == status.Dead && why != "":
		kind, text = "dead", "is dead: "+why
	case state == status.Dead:
		kind, text = "dead", "is dead"
	case state == status.Draining:
		kind, text = "draining", "is being emptied, to leave for good"
	case before == status.Draining:
		kind, text = "removed", "is empty and has left for good"
	default:
		kind, text = "removed", "has been taken out for good"
	}
	f.list = append(f.list, fact{subject: subject, value: state, after: after,
		membership: state == status.Alive || state == status.Left,
		event:      newEvent("server-"+kind, id, "", "%s %s", id, text)})
}

// here is the level of a mount or snapshot that exists. Its name follows on the next line.
const here = "here\n"

// addMounts lists the mounts that have gone before the new ones, since a new mount may have the
// same place.
func (f *facts) addMounts() {
	var came []fact
	there := map[string]bool{}
	for i := range f.Mounts {
		subject, place := "mount "+f.Mounts[i].ID, f.Mounts[i].Place()
		there[subject] = true
		came = append(came, fact{subject: subject, value: here + place, membership: true,
			event: newEvent("mount-came", "", place, "%s was mounted", place)})
	}
	for _, subject := range f.recordedSubjects("mount") {
		_, place, _ := strings.Cut(f.known[subject], "\n")
		gone := fact{subject: subject, event: newEvent("mount-gone", "", place, "%s was unmounted", place)}
		if why := f.Ended[strings.TrimPrefix(subject, "mount ")]; why != "" {
			gone.event = newEvent("mount-ended", "", place, "%s was cut off: %s", place, why)
		}
		if !there[subject] {
			f.list = append(f.list, gone)
		}
	}
	f.list = append(f.list, came...)
}

// addTakeovers adds the last takeover of each mount. The value stays as long as the session, also
// while a new leader has not heard from the mount yet.
func (f *facts) addTakeovers() {
	there := map[string]bool{}
	for i := range f.Mounts {
		m := &f.Mounts[i]
		subject, t := "takeover "+m.ID, m.Takeover
		if there[subject] = true; t == nil {
			continue
		}
		kind := "takeover-planned"
		if t.Crash {
			kind = "takeover-crash"
		}
		f.list = append(f.list, fact{subject: subject, value: fmt.Sprint(t.Count, t.At.UnixNano()),
			event: newEvent(kind, "", m.Place(), "the process of %s was replaced %s: takeover %d", m.Place(), t.Cause(),
				t.Count)})
	}
	for _, subject := range f.recordedSubjects("takeover") {
		if !there[subject] {
			f.list = append(f.list, fact{subject: subject})
		}
	}
}

// addLostChanges adds the changes that mounts have lost. A mount keeps reporting them, even in
// later sessions.
func (f *facts) addLostChanges() {
	there := map[string]bool{}
	for place, u := range f.LostChanges {
		subject := "undone " + place
		there[subject] = true
		f.list = append(f.list, fact{subject: subject, value: strconv.FormatInt(u.At, 10),
			event: newEvent("undone", "", place, "%s had to undo %s: what they were is in lost+found", place,
				units.Count(uint64(u.Changes), "change"))})
	}
	f.forgetOldSubjects("undone", there)
}

// addLosses adds an event KIND-lost for the last loss of each mount. format gets the mount's place.
func (f *facts) addLosses(kind string, times map[string]int64, format string) {
	there := map[string]bool{}
	for place, at := range times {
		subject := kind + " " + place
		there[subject] = true
		f.list = append(f.list, fact{subject: subject, value: strconv.FormatInt(at, 10),
			event: newEvent(kind+"-lost", "", place, format, place)})
	}
	f.forgetOldSubjects(kind, there)
}

// forgetOldSubjects ends the subjects of a kind whose value is a time, a month after that time,
// unless they are still there.
func (f *facts) forgetOldSubjects(kind string, there map[string]bool) {
	for _, subject := range f.recordedSubjects(kind) {
		at, _ := strconv.ParseInt(f.known[subject], 10, 64)
		if !there[subject] && f.now.Sub(time.Unix(0, at)) > 30*24*time.Hour {
			f.list = append(f.list, fact{subject: subject})
		}
	}
}

func (f *facts) addSnapshots() {
	there := map[string]bool{}
	for _, s := range f.Named {
		subject := fmt.Sprint("snapshot ", s.Number)
		there[subject] = true
		verb := "taken"
		if s.By != "" {
			verb += " by " + s.By
		}
		f.list = append(f.list, fact{subject: subject, value: here + s.Name,
			event: newSnapshotEvent("snapshot-taken", s.Name, verb)})
	}
	for _, subject := range f.recordedSubjects("snapshot") {
		if _, name, _ := strings.Cut(f.known[subject], "\n"); !there[subject] {
			f.list = append(f.list, fact{subject: subject,
				event: newSnapshotEvent("snapshot-deleted", name, "deleted")})
		}
	}
	if !f.Yielded.IsZero() {
		f.list = append(f.list, fact{subject: yielded, value: strconv.FormatInt(f.Yielded.UnixNano(), 10),
			event: newEvent("snapshot-yielded", "", "", "a snapshot went before its time, as disks are nearly full")})
	}
	if y := f.RecentYield; y.Name != "" {
		f.list = append(f.list, fact{subject: "recent-yielded", value: strconv.FormatInt(y.At.UnixNano(), 10),
			event: newEvent("snapshot-yielded", "", y.Name,
				"recent snapshots go before their time, as room is short: the oldest, %q, went first", y.Name)})
	}
	protected := fact{subject: "protected", after: stays}
	if f.Snapshots.ShortOfSpace {
		protected.value, protected.event = "short", newEvent("snapshot-protected", "", "",
			"disks are nearly full, and protected snapshots stay: %s", status.RemedyForProtected)
	}
	f.list = append(f.list, protected)
}

const yielded = "yielded"

// FindLastYield returns when any leader last deleted a snapshot early, or a time long ago.
func FindLastYield(v *state.View) time.Time {
	at, _ := strconv.ParseInt(v.LastReport(yielded), 10, 64) // 0 if none has
	return time.Unix(0, at)
}

func newSnapshotEvent(kind, name, verb string) state.Event {
	object, _, further := strings.Cut(name, "/") // NAME, or VOLUME/NAME
	if further {
		kind = insideVolume + kind
	}
	return newEvent(kind, "", object, "the snapshot %q was %s", name, verb)
}

// addSettings adds the settings, the keyring and the authority. Their first recorded value is no
// event.
func (f *facts) addSettings() {
	add := func(subject, value, kind, object, text string, args ...any) {
		fact := fact{subject: subject, value: value}
		if f.known[subject] != "" {
			fact.event = newEvent(kind, "", object, text, args...)
		}
		f.list = append(f.list, fact)
	}
	for key, value := range f.Settings {
		subject := "setting " + key
		add(subject, value, "setting", key, "the setting %s is %s now, and was %s", key, value, f.known[subject])
	}
	add("keyring", f.Keyring, "keys", "", "the volume's keys have changed: %s it now%s", countOpeningKeys(len(f.Keys)),
		f.addKeyLabels())
	add("authority", f.Authority, "authority", "", "the cluster has a new authority that makes its certificates")
}

// addKeyLabels adds the label of each key without an event, and describes the changes for the event
// of the keyring.
func (f *facts) addKeyLabels() (changes string) {
	recorded := f.recordedSubjects("key")
	there := map[string]bool{}
	for _, slot := range slices.Sorted(maps.Keys(f.Keys)) {
		subject, label := fmt.Sprint("key ", slot), fmt.Sprintf("%.40q", f.Keys[slot])
		there[subject] = true
		f.list = append(f.list, fact{subject: subject, value: label})
		if was := f.known[subject]; was == "" && len(recorded) > 0 {
			changes += "; " + label + " was added"
		} else if was != "" && was != label {
			changes += "; " + was + " is " + label + " now"
		}
	}
	for _, subject := range recorded {
		if !there[subject] {
			f.list = append(f.list, fact{subject: subject})
			changes += "; " + f.known[subject] + " was removed"
		}
	}
	return changes
}

func countOpeningKeys(keys int) string {
	if keys == 1 {
		return "one opens"
	}
	return fmt.Sprint(keys, " open")
}

// addMissingReplicas adds the missing replicas. The value records since when and how many were
// missing, so that a later leader can say how long the repair took.
func (f *facts) addMissingReplicas() {
	const subject = "copies"
	fact := fact{subject: subject}
	var since, most int64
	if known := f.known[subject]; known != "" {
		_, _ = fmt.Sscanf(known, "missing\n%d %d", &since, &most) // on an error both stay 0
	}
	missing, what := int64(f.Missing), "replicas"
	if f.Coding.HasShards() {
		what = "replicas or shards"
	}
	switch {
	case missing > 0 && since == 0:
		fact.value = fmt.Sprintf("missing\n%d %d", f.now.Add(-stays).Unix(), missing)
		fact.after = stays
		fact.event = newEvent("copies-missing", "", "", "%s of %s are missing", what, units.Count(f.Missing, "chunk"))
	case missing > 0:
		fact.value = f.known[subject]
		if missing > most+most/4 {
			fact.value = fmt.Sprintf("missing\n%d %d", since, missing)
		}
	case since != 0:
		fact.event = newEvent("copies-made", "", "", "all missing %s have been made, of %s in %s", what,
			units.Count(uint64(most), "chunk"), units.RoughDuration(f.now.Sub(time.Unix(since, 0))))
	}
	f.list = append(f.list, fact)
}

// addRebalancing adds the start of rebalancing, and its end once no chunk has moved for a minute.
func (f *facts) addRebalancing() {
	const subject = "balance"
	fact := fact{subject: subject, value: f.known[subject], after: stays}
	_, since, _ := strings.Cut(fact.value, "\n")
	switch {
	case f.Balance.Moving > 0 && since == "":
		fact.value = fmt.Sprint("moving\n", f.now.Unix())
		fact.event = newEvent("balance-began", "", "", "chunks move from %s to %s, to even out how full they are",
			status.JoinIDs(f.Balance.From), status.JoinIDs(f.Balance.To))
	case f.Balance.Moving == 0 && since != "":
		began, _ := strconv.ParseInt(since, 10, 64)
		fact.value, fact.after = "", time.Minute
		fact.event = newEvent("balance-ended", "", "", "no chunks move any more to even out how full servers are: it took %s",
			units.RoughDuration(f.now.Add(-fact.after).Sub(time.Unix(began, 0))))
	}
	f.list = append(f.list, fact)
}

// addHealth adds the health of the cluster. Good health is no event if it is the first recorded
// value.
func (f *facts) addHealth() {
	text, public := f.Health+" again", *f.Cluster
	public.Reasons = status.WithoutVolumeNames(f.Reasons)
	if why := public.Headline(); why != "" {
		text = f.Health + ": " + why
	}
	fact := fact{subject: "health", value: f.Health, after: stays}
	if f.known["health"] != "" || f.Health != status.Healthy {
		fact.event = newEvent("health", "", f.Health, "the cluster is %s", text)
	}
	f.list = append(f.list, fact)
}
