package report

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/replicas"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/units"
)

const (
	littleSpace = 10 << 30  // or a twentieth of a master's disk: the operator gets a hint
	alertSpace  = 1e9       // or a quarter of a small disk: likewise, as in the alert LcfsMasterDiskFull
	leastSpace  = 256 << 20 // the cluster is degraded
)

// diagnosis has all facts from which the health of a cluster follows.
type diagnosis struct {
	*status.Cluster
	self      lcfs.ServerID // the leader
	termAge   time.Duration
	backlog   *replicas.Backlog
	raised    state.Tally     // see state.View.CountRaised
	replacing bool            // the cluster's authority is being replaced
	fullOn    time.Time       // when the chunkservers' disks will be full; zero: not soon
	rollback  []status.Reason // about changes that the masters have lost
	firstRoom []status.Reason // see addFirstRoom and checkCeiling
	backups   backupFacts

	damagedSnapshots []string // see replicas.Manager.DamagedSnapshots
	restoredAtRisk   int      // restored snapshots that hold the room of nearly full disks
	idleProtection   string   // see findIdleProtection

	wasFilling  *fillingMemory
	hasGoneBack bool // the masters have ever been restored, or lost changes

	hasPredecessor bool // see local.Master.Predecessor

	minReplicas    int                // the setting
	acceptsTwo     bool               // see clustersetting.TwoMasters
	commandToLower func(n int) string // see replicas.Manager.CommandToLower
}

// judgeHealth returns the health and its reasons, the worst first.
func (d *diagnosis) judgeHealth() (health string, reasons []status.Reason) {
	reasons = slices.Concat(d.rollback, d.checkChunks(), d.checkProjectReplicas(), d.checkSpace(),
		d.checkMastersDisks(), d.checkMasters(), d.checkMastersFiles(), d.checkDivergedMasters(),
		d.checkDuplicates(), d.checkPorts(), checkLookups(d.Cluster, d.self),
		d.checkUnreportedServers(), d.checkChunkservers(), d.checkFullServers(), d.checkZones(),
		d.checkLags(), d.checkStandbyZones(), d.checkStandbyWithoutZone(),
		d.checkFillingServers(), d.checkCertificates(), d.checkCrashes(), d.checkLostLocks(), d.checkWaitingChanges(),
		checkProjectQuotas(d.Projects, ""), d.checkCoding(), d.checkBackups(), d.checkDestinations(),
		d.remindOfOffsiteCopy(), d.checkProtection(), d.firstRoom, d.checkWatchers(), d.checkStallingDisks())
	slices.SortStableFunc(reasons, func(a, b status.Reason) int {
		return cmp.Compare(status.Severity(b.Health), status.Severity(a.Health))
	})
	if len(reasons) == 0 {
		return status.Healthy, []status.Reason{}
	}
	return reasons[0].Health, reasons
}

// newReason makes a reason that concerns a server, or the whole cluster if server is "".
func newReason(server lcfs.ServerID, health, what, remedy string) status.Reason {
	return status.Reason{Health: health, Server: server, What: what, Remedy: remedy}
}

const (
	remedyFetch         = "run 'lcfs offsite fetch DEST' if there is an offsite copy"
	remedyForLostChunks = "bring back the chunkservers and disks that have them, or " + remedyFetch
)

func (d *diagnosis) checkChunks() (out []status.Reason) {
	if d.awaitsFirstChunkserver() {
		return nil
	}
	add := func(health, remedy, what string, args ...any) {
		out = append(out, status.Reason{Health: health, What: fmt.Sprintf(what, args...), Remedy: remedy})
	}
	waits, words := &d.backlog.Waits, d.chunkWording()
	comparing := min(uint64(waits[replicas.Compare]), d.Chunks.ByReplicas[0])
	if comparing > 0 {
		add(status.Degraded, "wait a minute", "chunkservers are still telling what they have of %s", units.Count(comparing, "chunk"))
	}
	fileless, lost := &d.backlog.Fileless, d.Chunks.ByReplicas[0]-comparing
	out = append(out, d.checkLostSnapshotChunks(min(lost, uint64(fileless.Kept)))...)
	if lost -= min(lost, uint64(fileless.Kept)); lost > 0 {
		add(status.Unavailable, remedyForLostChunks+"; 'lcfs verify MOUNTPOINT' names the files",
			"%s %s", units.Count(lost, "chunk"), words.lost)
	}
	last, few, raised := d.countUnderReplicated()
	if raised > 0 {
		add(status.Healthy, "wait until the cluster has made them",
			"further replicas of %s are due, after a move or a new setting", units.Count(raised, "chunk"))
	}
	if last > 0 {
		add(status.AtRisk, words.wait, "%s %s", units.Count(last, "chunk"), words.last)
	}
	switch {
	case waits[replicas.Room] > 0:
		add(status.Degraded, "delete files, or add a disk or a chunkserver", "repairs wait, as no disk has room for them")
	case waits[replicas.Half] > 0:
		add(status.Degraded, "bring them back, or take out one that will not come, as its line says: then repairs begin",
			"half of the chunkservers have gone at once: as new replicas of all they had would fill the others, "+
				"only chunks %s", words.half)
	case few > 0:
		add(status.Degraded, words.wait, "%s %s", units.Count(few, "chunk"), words.few)
	}
	if damaged := d.Chunks.Damaged - min(d.Chunks.Damaged, uint64(fileless.Damaged)); damaged > 0 {
		add(status.Degraded, remedyFetch+"; 'lcfs verify MOUNTPOINT' names the files",
			"%s %s", units.Count(damaged, "chunk"), words.damaged)
	}
	if d.Balance.Setting == "off" && d.Balance.Bytes > 0 {
		add(status.Healthy, "run 'lcfs set balance=gentle' to rebalance them",
			"some chunkservers are fuller than others, and chunks do not move")
	}
	return out
}

// countUnderReplicated counts the chunks with fewer replicas than they want and could have: those
// with one replica, those with more, and apart from both the raised chunks.
func (d *diagnosis) countUnderReplicated() (last, few, raised uint64) {
	for _, g := range d.Chunks.ByWanted() {
		for live := 1; live < min(g.Wanted, d.countLiveChunkservers()); live++ {
			excused := d.raised.ByWanted[g.Wanted][live]
			raised += excused
			if live == 1 {
				last += g.ByReplicas[live] - excused
			} else {
				few += g.ByReplicas[live] - excused
			}
		}
	}
	return last, few, raised
}

// checkProjectReplicas reports chunks whose projects want more replicas than there are
// chunkservers.
func (d *diagnosis) checkProjectReplicas() []status.Reason {
	alive := d.countLiveChunkservers()
	for _, g := range slices.Backward(d.Chunks.Groups) {
		if g.Wanted <= max(alive, d.Chunks.Wanted) || alive == 0 {
			break
		}
		if who, command := d.findWisher(g.Wanted); who != "" {
			return []status.Reason{newReason("", status.Degraded,
				fmt.Sprintf("%s wants %d replicas of its chunks, with %s to have them", who, g.Wanted,
					units.Count(uint64(alive), "chunkserver")),
				fmt.Sprintf("bring back or add chunkservers, or lower the number with '%s --replicas %d'", command, alive))}
		}
	}
	return nil
}

// countLiveChunkservers counts the chunkservers that serve, or did when the last leader heard from
// them.
func (d *diagnosis) countLiveChunkservers() (n int) {
	for _, c := range d.Chunkservers {
		if c.State == status.Alive || c.State == status.Unknown {
			n++
		}
	}
	return n
}

func (d *diagnosis) checkMasters() (out []status.Reason) {
	voters, down := 0, 0
	for _, m := range d.Masters {
		if m.Votes {
			voters++
			if !m.Alive {
				down++
			}
		}
	}
	health := status.Degraded
	if down > 0 && down >= (voters-1)/2 {
		health = status.AtRisk // the next failure stops the cluster
	}
	for _, m := range d.Masters {
		switch {
		case m.Restored:
			out = append(out, describeRestoredMaster(&m))
		case m.Leader && !m.Alive:
			out = append(out, describeUnreachableMaster(&m, health, "the other masters"))
		case m.Unreachable && m.Votes:
			out = append(out, describeUnreachableMaster(&m, health, "the leader"))
		case m.Unreachable:
			out = append(out, describeUnreachableMaster(&m, status.Degraded, "the leader"))
		case !m.Alive:
			out = append(out, d.describeDeadMaster(&m, health))
		case m.AwaitsThird:
			out = append(out, newReason(m.ID, status.Healthy,
				fmt.Sprintf("%s votes once a third master is there; until then nothing works without the first", m.ID),
				"run 'lcfs cluster join' on a third machine"))
		case !m.Votes:
			out = append(out, newReason(m.ID, status.Degraded, fmt.Sprintf("%s does not vote yet", m.ID),
				"wait until it has kept up for some seconds"))
		}
	}
	switch {
	case voters == 2 && down == 0:
		out = append(out, d.describeTwoMasters())
	case voters == 1 && len(out) == 0 && !d.IsLocal:
		loss := "all files are lost"
		if !d.findLastCopy().IsZero() {
			loss = "the changes since the last offsite copy are lost"
		}
		out = append(out, newReason(d.Masters[0].ID, status.Healthy,
			fmt.Sprintf("%s is the only master: while it is away nothing works, and without its data %s",
				d.Masters[0].ID, loss), "add two others"))
	}
	return out
}

// describeTwoMasters makes the reason for two voting masters, which stop when either fails.
func (d *diagnosis) describeTwoMasters() status.Reason {
	r := newReason("", status.AtRisk, "there are two masters, and the cluster stops if either fails", "add a third")
	if d.acceptsTwo {
		r.Health = status.Healthy
	} else {
		r.Remedy += ", or accept that with 'lcfs set two-masters=accept'"
	}
	return r
}

// describeUnreachableMaster makes the reason for a master that runs, but to which callers cannot
// connect.
func describeUnreachableMaster(m *status.Master, health, callers string) status.Reason {
	does := "runs"
	if m.Leader {
		does = "leads"
	}
	return newReason(m.ID, health, fmt.Sprintf("%s %s, but %s cannot connect to its port %s", m.ID, does, callers, m.Port()),
		adviseOpeningPort(m))
}

func adviseOpeningPort(m *status.Master) string {
	return adviseIfUnreached(m.Addr, fmt.Sprintf("open TCP port %s in the firewall of %s, and check that %s is its address",
		m.Port(), cmp.Or(m.Host, "its machine"), m.Addr))
}

// checkMastersFiles reports the masters that run, but could not start again.
func (d *diagnosis) checkMastersFiles() (out []status.Reason) {
	for _, m := range d.Masters {
		if !m.Alive || m.CannotStart == "" {
			continue
		}
		r := newReason(m.ID, status.Degraded, fmt.Sprintf("%s could not start again, as %s", m.ID, m.CannotStart),
			"mend its disk; if its files are gone, see 'Replace one server' in docs/12-repair.md")
		if stay, _ := d.CountOtherVoters(m.ID); stay == 0 {
			r.Health = status.AtRisk
			r.Remedy = "keep it running, and at once save its state on another disk with 'lcfs backup FILE'; " +
				"if that fails, copy the files out of a mount; " +
				"then mend its disk, or see 'All masters are gone' in docs/12-repair.md"
		}
		out = append(out, r)
	}
	return out
}

// checkDivergedMasters reports masters that have, or had, changes that the others lack.
func (d *diagnosis) checkDivergedMasters() (out []status.Reason) {
	for _, m := range d.Masters {
		if m.Unkept != "" {
			out = append(out, newReason(m.ID, status.Degraded,
				fmt.Sprintf("%s has changes that other masters lack, and does not follow them: %s", m.ID, m.Unkept),
				"see 'Masters differ' in docs/12-repair.md"))
		}
		if m.Kept != "" && m.Until != nil {
			out = append(out, newReason(m.ID, status.Degraded,
				fmt.Sprintf("%s had changes up to %s that the other masters lack", m.ID, m.Until.Format(time.DateTime)),
				fmt.Sprintf("look whether files are missing: %s on %s has them, see 'Masters differ' in docs/12-repair.md. "+
					"Then remove it", m.Kept, m.ID)))
		}
	}
	return out
}

func (d *diagnosis) checkChunkservers() (out []status.Reason) {
	for _, c := range d.Chunkservers {
		switch c.State {
		case status.Left:
			continue
		case status.Dead:
			out = append(out, d.describeDeadChunkserver(&c))
			continue
		case status.Suspect:
			out = append(out, newReason(c.ID, status.Degraded, fmt.Sprintf("%s does not answer", c.ID),
				"wait, or start it again"))
		}
		for _, disk := range c.Sick {
			out = append(out, describeSickDisk(c.ID, disk))
		}
		out = append(out, describeDamagingDisks(&c)...)
		if c.Quarantined > 0 {
			out = append(out, d.describeQuarantine(&c))
		}
		if late := c.Overdue; late != nil {
			out = append(out, newReason(c.ID, status.Healthy,
				fmt.Sprintf("the scrub of disk %s of %s is overdue: some replicas were not checked for %s", late.Dir, c.ID,
					units.RoughDuration(time.Duration(late.Age)*time.Second)),
				"wait while it catches up; if the age grows, the disk is too slow or too busy").
				WithTopic("the scrub of "+string(c.ID)))
		}
	}
	switch alive := d.countLiveChunkservers(); {
	case alive == 0:
		out = append(out, status.Reason{Health: status.Unavailable, What: "no chunkserver serves", Remedy: "start one"})
	case alive < d.Chunks.Wanted && !d.IsLocal:
		r := status.Reason{Health: status.AtRisk,
			What: fmt.Sprintf("%d replicas of each chunk are wanted, with %s to have them", d.Chunks.Wanted,
				units.Count(uint64(alive), "chunkserver")),
			Remedy: "add some"}
		suspect := func(c status.Chunkserver) bool { return c.State == status.Suspect }
		if slices.ContainsFunc(d.Chunkservers, func(c status.Chunkserver) bool { return c.State == status.Dead }) {
			r.Remedy = "bring back the dead chunkservers, or add new ones"
		} else if slices.ContainsFunc(d.Chunkservers, suspect) {
			r.Remedy = "bring back the chunkservers that do not answer" // fewer replicas would erase copies
		} else if command := d.commandToLower(alive); command != "" {
			r.Remedy += ", or run '" + command + "'"
		}
		out = append(out, r)
	}
	return out
}

// isRenewalOverdue reports whether a certificate should have been renewed long ago.
func isRenewalOverdue(c status.Certificate) bool {
	return c.Leaf != nil && pki.Late(c.Leaf, time.Now())
}

func (d *diagnosis) checkCertificates() (out []status.Reason) {
	for _, h := range d.Holders() {
		if isRenewalOverdue(h.Certificate) {
			out = append(out, newReason(h.Server, status.Degraded, fmt.Sprintf("the certificate of %s ends on %s", h.Name,
				h.Ends.Format(time.DateOnly)),
				"see its log; if its lcfs is older than that of the masters, replace it and start it again").
				WithTopic("the certificates"))
		}
	}
	if d.replacing {
		out = append(out, status.Reason{Health: status.Degraded,
			What:   "the cluster's authority is being replaced, and the old one still counts",
			Remedy: "run 'lcfs authority replace' again if it has ended: it goes on"})
	}
	return out
}
