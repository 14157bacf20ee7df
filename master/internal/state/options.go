package state

import (
	"cmp"
	"fmt"
	"strconv"
	"time"

	"lcfs/internal/clustersetting"
	"lcfs/pkg/lcfs"
)

// An option is a setting (package clustersetting), or a record about the machines, tokens and
// destinations of one cluster. The name of a record begins with one of these prefixes.
var (
	PairPrefix        = defineRecord("pair/")          // a master; see local.Master.AwaitsThird
	ClientOfPrefix    = defineRecord("client/")        // a server; see access.ClientOf
	KeyOfPrefix       = defineRecord("key/")           // a client; see access.RecordKey
	UsesPrefix        = defineRecord("uses/")          // a shared token's hash: its uses
	SeatPrefix        = defineRecord("seat/")          // a seat's hash: the seat, as JSON
	InviterPrefix     = defineRecord("inviter/")       // an invitation's hash: the client that opened it
	suspendedPrefix   = defineRecord("suspended/")     // a volume's number: since when, in Unix seconds
	DestinationPrefix = offsitePrefix + "destination/" // an address: a report.DestinationRecord
	OwnCopyPrefix     = offsitePrefix + "copy/"        // the id of an offsite copy, in hex: "1"
	RotPrefix         = offsitePrefix + "rot/"         // a removed address: its report.DiskRecords with rot
	OwnCopiesUntil    = offsitePrefix + "until"        // no prefix; see report.FindOwnCopiesUntil
	offsitePrefix     = defineRecord("offsite/")
	restoredOption    = defineRecord("lineage/restored")    // no prefix; see Lineage
	succeededOption   = defineRecord("lineage/succeeded")   // likewise
	predecessorOption = defineRecord("lineage/predecessor") // likewise
	backupPrefix      = defineRecord("lineage/backup/")     // a value of restoredOption; see BackupIndexes
	replacedPrefix    = defineRecord("lineage/replaced/")   // a master: "1"
	hostPrefix        = defineRecord("host ")               // a server: the name of its machine
	backupsAsked      = defineRecord("backups-asked")       // no prefix; see AskForBackups
)

// recordPrefixes has all those prefixes. MoveToCluster deletes the records, and keeps the settings.
var recordPrefixes []string

func defineRecord(prefix string) string {
	recordPrefixes = append(recordPrefixes, prefix)
	return prefix
}

// setOption stores an option. An empty value deletes the row, which restores the default.
func (t *tx) setOption(k *SetOption) *Result {
	if k.Name == "" || len(k.Name) > maxText || len(k.Value) > maxText {
		return refuseCommand(lcfs.Invalid, "not an option")
	}
	if k.Value == "" {
		t.del(tableKey(tOption, []byte(k.Name)))
	} else {
		t.putRecord(tableKey(tOption, []byte(k.Name)), k)
	}
	return &Result{}
}

// Options returns the values of all options whose names begin with prefix, by name.
func (v *View) Options(prefix string) map[string]string {
	values := map[string]string{}
	for _, o := range readAllRows(v.r, tableKey(tOption, []byte(prefix)), parseRecord[SetOption]) {
		values[o.Name] = o.Value
	}
	return values
}

// Option returns the value that SetOption has stored under a name, or "".
func (v *View) Option(name string) string {
	o, _ := readRow(v.r, tableKey(tOption, []byte(name)), parseRecord[SetOption])
	return o.Value
}

// Setting returns the value of a setting that is stored as an option, or else its default.
func (v *View) Setting(s *clustersetting.Setting) string {
	return cmp.Or(v.Option(s.Name), s.DefaultValue())
}

// TimeSetting is Setting for a length of time.
func (v *View) TimeSetting(s *clustersetting.Setting) time.Duration {
	if d, err := time.ParseDuration(v.Option(s.Name)); err == nil {
		return d
	}
	return s.Default
}

// SetHost returns the command that stores the name of a server's machine. It needs WithSnapshots.
func SetHost(id lcfs.ServerID, host string) Command {
	return &SetOption{Name: hostPrefix + string(id), Value: host}
}

// Host returns the name of the machine on which a server ran last, or "".
func (v *View) Host(id lcfs.ServerID) string { return v.Option(hostPrefix + string(id)) }

// SetSuspended returns the command that suspends a further volume, or resumes it if since is zero.
// Only the leaders of a cluster WithTouches heed it.
func SetSuspended(n lcfs.VolumeNumber, since time.Time) Command {
	k := &SetOption{Name: suspendedOption(n)}
	if !since.IsZero() {
		k.Value = strconv.FormatInt(since.Unix(), 10)
	}
	return k
}

func suspendedOption(n lcfs.VolumeNumber) string { return fmt.Sprint(suspendedPrefix, uint32(n)) }

// SuspendedSince returns when the operator has suspended a volume, or zero.
func (v *View) SuspendedSince(n lcfs.VolumeNumber) time.Time {
	if seconds, err := strconv.ParseInt(v.Option(suspendedOption(n)), 10, 64); err == nil {
		return time.Unix(seconds, 0)
	}
	return time.Time{}
}

// RefuseSuspended returns an error of the given kind if a volume is suspended.
func (v *View) RefuseSuspended(op string, kind lcfs.Kind, n lcfs.VolumeNumber) error {
	if v.SuspendedSince(n).IsZero() {
		return nil
	}
	row, _ := v.Volume(n)
	return lcfs.Errorf(op, kind, "the operator has suspended the volume %s", row.Name).
		WithRemedy("try again after the operator has run 'lcfs volume set %s --resume'", row.Name)
}

// AskForBackups returns the command that makes each running master write its next automatic backup
// now.
func AskForBackups(now time.Time) Command {
	return &SetOption{Name: backupsAsked, Value: strconv.FormatInt(now.UnixNano(), 10)}
}

// BackupsAsked returns a text that changes with each AskForBackups.
func (v *View) BackupsAsked() string { return v.Option(backupsAsked) }

// DefaultRecent is the number of recent snapshots that a cluster keeps until SetRecent changes it.
const DefaultRecent = 60

const recentOption = "recent-snapshots"

// SetRecent returns the command that stores the number of recent snapshots to keep.
func SetRecent(count int) Command { return &SetOption{Name: recentOption, Value: strconv.Itoa(count)} }

// RecentToKeep returns that number.
func (v *View) RecentToKeep() int {
	count, err := strconv.Atoi(v.Option(recentOption))
	if err != nil || count < 0 {
		return DefaultRecent
	}
	return count
}

// scheduleBeforeOff names the option with the numbers of a schedule that is off.
const scheduleBeforeOff = "schedule-before-off"

// SetScheduleBeforeOff returns the command that stores those numbers, or forgets them if s is off.
func SetScheduleBeforeOff(s Schedule) Command {
	if s.IsOff() {
		return &SetOption{Name: scheduleBeforeOff}
	}
	return &SetOption{Name: scheduleBeforeOff, Value: fmt.Sprint(s.Hourly, s.Daily, s.Weekly)}
}

// ScheduleBeforeOff returns the last numbers of the schedule, if it is off. A leader of 0.4 has
// stored none.
func (v *View) ScheduleBeforeOff() (s Schedule, ok bool) {
	_, err := fmt.Sscan(v.Option(scheduleBeforeOff), &s.Hourly, &s.Daily, &s.Weekly)
	return s, err == nil && v.Schedule().IsOff()
}
