package events

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"lcfs/pkg/lcfs"
)

// How long something has to stay as it is before people are told.
const (
	briefly = 5 * time.Second  // may be a connection that took too long
	stays   = 10 * time.Second // longer than a new leader needs to hear of everybody
)

// Seen is what the leader sees of the cluster.
type ClusterView struct {
	Leader    lcfs.ServerID
	Health    string // in the words of lcfs status
	Reason    string // what is worst about it
	Servers   []Server
	Mounts    []Mount
	Looked    time.Time         // when Mounts were looked at
	told      bool              // what there is to tell of Mounts is known since an earlier look
	Ended     map[string]string // by session: why the masters ended it, if they did
	Undone    []Undone
	Snapshots []Snapshot // that stay until somebody deletes them
	Yielded   time.Time  // when one has last gone before its time; zero: not in this term
	Settings  map[string]string
	Keyring   string // tells one from another; "": there is none
	Keys      int    // that are in it
	Authority string // tells one from another
	Moving    string // between which servers chunks move to even out how full they are; "": none does
	// rises when the masters go back to an earlier state
	Incarnation uint16
	Lost        *Lost // with it; nil: not known
	Room
}

// Server is a master or a chunkserver.
type Server struct {
	ID    lcfs.ServerID
	Role  lcfs.Role
	State string // Alive, …; "": not known now
	Sick  []Disk
	Heard bool   // Sick is what it says, not what nobody has heard of yet
	Why   string // it is dead, if that is known
	// of a master that has said how it is: the file with changes that the other masters lack, and
	// when it had the last of them
	Said  bool
	Kept  string
	Until time.Time
}

// The states of a Server.
const (
	Alive    = "alive"
	Dead     = "dead"
	Draining = "draining"
	Left     = "left" // for good
)

// Disk is one that gets nothing new.
type Disk struct {
	Dir    string
	Failed bool // until somebody repairs it
	Why    string
}

// Mount is a session.
type Mount struct {
	SID   lcfs.SessionID
	Place string // HOST:PATH
}

// Undone says that a mount had to undo changes, and has kept them in lost+found.
type Undone struct {
	Place   string
	At      int64 // the last time
	Changes uint32
}

// Snapshot is one that a person has taken.
type Snapshot struct {
	Number uint64
	Name   string
}

// facts are made from what is seen and what is known.
type facts struct {
	*ClusterView
	known map[string]string
	now   time.Time
	disks map[string][]string // subjects that are known, by server
	list  []fact
}

// facts returns how all is that people are told of, and with which words.
func (s *ClusterView) facts(known map[string]string, now time.Time) []fact {
	f := &facts{ClusterView: s, known: known, now: now, disks: map[string][]string{}}
	for _, subject := range f.subjects("disk") {
		server, _, _ := strings.Cut(strings.TrimPrefix(subject, "disk "), " ")
		f.disks[server] = append(f.disks[server], subject)
	}
	f.leader()
	f.incarnation()
	for i := range s.Servers {
		f.server(&s.Servers[i])
	}
	if !f.told {
		f.mounts()
	}
	f.undone()
	f.snapshots()
	f.settings()
	f.copies()
	f.balance()
	f.health()
	return f.list
}

// subjects returns those of a kind that are known, in order.
func (f *facts) subjects(kind string) (subjects []string) {
	for subject := range f.known {
		if strings.HasPrefix(subject, kind+" ") {
			subjects = append(subjects, subject)
		}
	}
	slices.Sort(subjects)
	return subjects
}

func (f *facts) leader() {
	fact := fact{subject: "leader", value: string(f.Leader)}
	if before := f.known["leader"]; before != "" {
		fact.event = event("leader", f.Leader, "", "%s leads the masters now, after %s", f.Leader, before)
	}
	f.list = append(f.list, fact)
}

func (f *facts) server(s *Server) {
	subject := "server " + string(s.ID)
	fact := fact{subject: subject, value: s.State}
	say := func(kind, text string) {
		fact.event = event("server-"+kind, s.ID, "", "%s %s", s.ID, text)
	}
	switch before := f.known[subject]; s.State {
	case "":
		return
	case Alive:
		switch before {
		case "", Left:
			say("joined", "has joined")
		case Draining:
			say("kept", "is not drained any more, and takes part as before")
		default:
			say("back", "is back")
		}
	case Dead:
		say("dead", "is dead")
		if s.Why != "" {
			say("dead", "is dead: "+s.Why)
		}
		if s.Role == lcfs.RoleMaster {
			fact.after = briefly
		}
	case Draining:
		say("draining", "is being emptied, to leave for good")
	case Left:
		switch {
		case s.Role == lcfs.RoleClient:
			say("removed", "has been shut out")
		case before == Draining:
			say("removed", "is empty and has left for good")
		default:
			say("removed", "has been taken out for good")
		}
	}
	f.list = append(f.list, fact)
	f.sick(s)
	f.kept(s)
}

func (f *facts) kept(s *Server) {
	if !s.Said {
		return
	}
	fact := fact{subject: "kept " + string(s.ID), value: s.Kept}
	if s.Kept != "" {
		fact.event = event("master-parted", s.ID, s.Kept, "%s had changes up to %s that the other masters lack: "+
			"they are in %s there", s.ID, s.Until.Format(time.DateTime), s.Kept)
	}
	f.list = append(f.list, fact)
}

func (f *facts) sick(s *Server) {
	if !s.Heard || s.State == Left {
		return
	}
	kind, sick := "disk "+string(s.ID), map[string]bool{}
	for _, d := range s.Sick {
		subject := kind + " " + d.Dir
		fact := fact{subject: subject, value: "resting",
			event: event("disk-resting", s.ID, d.Dir, "disk %s of %s gets nothing new: %s", d.Dir, s.ID, d.Why)}
		if sick[subject] = true; d.Failed {
			fact.value = "failed"
			fact.event = event("disk-failed", s.ID, d.Dir, "disk %s of %s has failed: %s", d.Dir, s.ID, d.Why)
		}
		f.list = append(f.list, fact)
	}
	for _, subject := range f.disks[string(s.ID)] {
		if dir := strings.TrimPrefix(subject, kind+" "); !sick[subject] {
			f.list = append(f.list, fact{subject: subject,
				event: event("disk-back", s.ID, dir, "disk %s of %s works again, or has been taken out", dir, s.ID)})
		}
	}
}

// here is the level of what is there; its name follows.
const here = "here\n"

// mounts tells first which have gone: another one may have come to the same place.
func (f *facts) mounts() {
	var came []fact
	there := map[string]bool{}
	for _, m := range f.Mounts {
		subject := "mount " + m.SID.String()
		there[subject] = true
		came = append(came, fact{subject: subject, value: here + m.Place,
			event: event("mount-came", "", m.Place, "%s was mounted", m.Place)})
	}
	for _, subject := range f.subjects("mount") {
		_, place, _ := strings.Cut(f.known[subject], "\n")
		gone := fact{subject: subject, event: event("mount-gone", "", place, "%s was unmounted", place)}
		if why := f.Ended[strings.TrimPrefix(subject, "mount ")]; why != "" {
			gone.event = event("mount-ended", "", place, "%s was cut off: %s", place, why)
		}
		if !there[subject] {
			f.list = append(f.list, gone)
		}
	}
	f.list = append(f.list, came...)
}

// undone tells of what mounts had to undo. They go on to say so, also under other sessions.
func (f *facts) undone() {
	there := map[string]bool{}
	for _, u := range f.Undone {
		subject := "undone " + u.Place
		there[subject] = true
		f.list = append(f.list, fact{subject: subject, value: strconv.FormatInt(u.At, 10),
			event: event("undone", "", u.Place, "%s had to undo %s: what they were is in lost+found", u.Place,
				some(uint64(u.Changes), "change"))})
	}
	for _, subject := range f.subjects("undone") {
		at, _ := strconv.ParseInt(f.known[subject], 10, 64)
		if !there[subject] && f.now.Sub(time.Unix(0, at)) > 30*24*time.Hour {
			f.list = append(f.list, fact{subject: subject})
		}
	}
}

func (f *facts) snapshots() {
	there := map[string]bool{}
	for _, s := range f.Snapshots {
		subject := fmt.Sprint("snapshot ", s.Number)
		there[subject] = true
		f.list = append(f.list, fact{subject: subject, value: here + s.Name,
			event: event("snapshot-taken", "", s.Name, "the snapshot %q was taken", s.Name)})
	}
	for _, subject := range f.subjects("snapshot") {
		if _, name, _ := strings.Cut(f.known[subject], "\n"); !there[subject] {
			f.list = append(f.list, fact{subject: subject,
				event: event("snapshot-deleted", "", name, "the snapshot %q was deleted", name)})
		}
	}
	if !f.Yielded.IsZero() {
		f.list = append(f.list, fact{subject: "yielded", value: strconv.FormatInt(f.Yielded.UnixNano(), 10),
			event: event("snapshot-yielded", "", "", "a snapshot went before its time, as disks are nearly full")})
	}
}

// settings are those of people, keys and the authority among them. What they were before they were
// first looked at is no news.
func (f *facts) settings() {
	add := func(subject, value, kind, object, text string, args ...any) {
		fact := fact{subject: subject, value: value}
		if f.known[subject] != "" {
			fact.event = event(kind, "", object, text, args...)
		}
		f.list = append(f.list, fact)
	}
	for key, value := range f.Settings {
		subject := "setting " + key
		add(subject, value, "setting", key, "the setting %s is %s now, and was %s", key, value, f.known[subject])
	}
	add("keyring", f.Keyring, "keys", "", "the volume's keys have changed: %s it now", open(f.Keys))
	add("authority", f.Authority, "authority", "", "the cluster has a new authority that makes its certificates")
}

func open(keys int) string {
	if keys == 1 {
		return "one opens"
	}
	return fmt.Sprint(keys, " open")
}

// copies remembers since when some are missing and how many they were, so that another leader can
// say at the end what it took.
func (f *facts) copies() {
	const subject = "copies"
	fact := fact{subject: subject}
	var since, most int64
	if known := f.known[subject]; known != "" {
		_, _ = fmt.Sscanf(known, "missing\n%d %d", &since, &most) // 0 are no news
	}
	missing := int64(f.Missing)
	switch {
	case missing > 0 && since == 0:
		fact.value = fmt.Sprintf("missing\n%d %d", f.now.Add(-stays).Unix(), missing)
		fact.after = stays
		fact.event = event("copies-missing", "", "", "copies of %s are missing", some(f.Missing, "chunk"))
	case missing > 0:
		fact.value = f.known[subject]
		if missing > most+most/4 {
			fact.value = fmt.Sprintf("missing\n%d %d", since, missing)
		}
	case since != 0:
		fact.event = event("copies-made", "", "", "all missing copies have been made, of %s in %s",
			some(uint64(most), "chunk"), about(f.now.Sub(time.Unix(since, 0))))
	}
	f.list = append(f.list, fact)
}

// balance tells when chunks begin to move to emptier servers, and when that has been over for long.
func (f *facts) balance() {
	const subject = "balance"
	fact := fact{subject: subject, value: f.known[subject], after: stays}
	_, since, _ := strings.Cut(fact.value, "\n")
	switch {
	case f.Moving != "" && since == "":
		fact.value = fmt.Sprint("moving\n", f.now.Unix())
		fact.event = event("balance-began", "", "", "chunks move from %s, to even out how full they are", f.Moving)
	case f.Moving == "" && since != "":
		began, _ := strconv.ParseInt(since, 10, 64)
		fact.value, fact.after = "", time.Minute
		fact.event = event("balance-ended", "", "", "no chunks move any more to even out how full servers are: it took %s",
			about(f.now.Add(-fact.after).Sub(time.Unix(began, 0))))
	}
	f.list = append(f.list, fact)
}

func (f *facts) health() {
	fact := fact{subject: "health", value: f.Health, after: stays,
		event: event("health", "", f.Health, "the cluster is %s: %s", f.Health, f.Reason)}
	if f.Reason == "" {
		fact.event.Text = "the cluster is " + f.Health + " again"
	}
	f.list = append(f.list, fact)
}

func some(n uint64, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprint(n, " ", what)
}

// about is a duration for people.
func about(d time.Duration) string {
	switch {
	case d < 2*time.Minute:
		return some(uint64(d.Seconds()), "second")
	case d < 2*time.Hour:
		return some(uint64(d.Minutes()), "minute")
	}
	return some(uint64(d.Hours()), "hour")
}
