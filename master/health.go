package master

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"lcfs/master/internal/replicas"
	"lcfs/pkg/lcfs"
)

// health of a cluster, as docs/CONTRACTS.md names it.
const (
	healthy     = "HEALTHY"
	degraded    = "DEGRADED"    // something has failed, or chunks have too few replicas
	atRisk      = "AT RISK"     // another loss may lose data or stop the cluster
	unavailable = "UNAVAILABLE" // no leader, or chunks without a live replica
)

// healths has the worst first.
var healths = []string{unavailable, atRisk, degraded, healthy}

// reason is one thing that a person should know, and what to do about it.
type reason struct {
	Health string        `json:"health"` // what it makes of the cluster. HEALTHY: nothing is wrong
	Server lcfs.ServerID `json:"server,omitempty"`
	Disk   string        `json:"disk,omitempty"`
	What   string        `json:"what"`
	Remedy string        `json:"remedy"`
}

// facts are all that the health of a cluster follows from.
type facts struct {
	masters   []masterStatus
	servers   []chunkserverStatus
	mounts    []sessionStatus
	chunks    [lcfs.MaxReplicas + 1]uint64 // by number of live replicas
	damaged   uint64                       // chunks
	wanted    int                          // replicas of each chunk
	replacing bool                         // the cluster's authority; see authority.go
	missing   *replicas.Backlog            // why some are not being copied
	balance   *balanceStatus
	yielded   int       // snapshots that have gone as disks were full
	fullOn    time.Time // when there will be no room any more; zero: not soon
	private   bool      // a mount's own cluster, on one machine
	lost      []reason  // changes that the masters have forgotten
}

// judge returns the health, and the reasons for it, the worst first.
func (f *facts) judge() (health string, reasons []reason) {
	reasons = slices.Concat(f.lost, f.ofChunks(), f.ofRoom(), f.ofMasters(), f.ofParted(), f.ofServers(),
		f.ofCertificates())
	slices.SortStableFunc(reasons, func(a, b reason) int {
		return cmp.Compare(slices.Index(healths, a.Health), slices.Index(healths, b.Health))
	})
	if len(reasons) == 0 {
		return healthy, []reason{}
	}
	return reasons[0].Health, reasons
}

// ofRoom says what disks run full, or will.
func (f *facts) ofRoom() (out []reason) {
	if f.yielded > 0 {
		out = append(out, reason{Health: healthy,
			What:   fmt.Sprintf("disks are nearly full: %s had to go before the time", some(uint64(f.yielded), "snapshot")),
			Remedy: "delete files or snapshots, or add a disk or a chunkserver"})
	}
	if !f.fullOn.IsZero() {
		out = append(out, reason{Health: healthy,
			What:   "at the rate of the last hours all disks will be full on " + f.fullOn.Format(time.DateOnly),
			Remedy: "add disks or chunkservers before, or delete files"})
	}
	for _, m := range f.masters {
		if m.little() && m.Alive {
			r := reason{healthy, m.ID, "", fmt.Sprintf("the disk of %s is nearly full: %d MiB are free", m.ID, m.Free>>20),
				"make room on it: without any, names cannot be changed"}
			if m.least() {
				r.Health = degraded
			}
			out = append(out, r)
		}
	}
	return out
}

func (f *facts) ofChunks() (out []reason) {
	add := func(health, remedy, what string, args ...any) {
		out = append(out, reason{Health: health, What: fmt.Sprintf(what, args...), Remedy: remedy})
	}
	waits := &f.missing.Waits
	comparing := min(uint64(waits[replicas.Compare]), f.chunks[0])
	if comparing > 0 {
		add(degraded, "wait a minute", "chunkservers are still telling what they have of %s", some(comparing, "chunk"))
	}
	if lost := f.chunks[0] - comparing; lost > 0 {
		add(unavailable, "bring back the chunkservers and disks that have them; 'lcfs verify MOUNTPOINT' names the files",
			"%s without a copy that can be read", some(lost, "chunk"))
	}
	few := uint64(0)
	for live := 1; live < min(f.wanted, f.alive()); live++ {
		if few += f.chunks[live]; live == 1 && few > 0 {
			add(atRisk, "wait until they are copied", "%s with only one copy", some(few, "chunk"))
		}
	}
	switch {
	case waits[replicas.Room] > 0:
		add(degraded, "delete files, or add a disk or a chunkserver", "copies wait, as no disk has room for them")
	case waits[replicas.Half] > 0:
		add(degraded, "bring them back, or run 'lcfs drain SERVER' for one that will not come: then copies begin",
			"half of the chunkservers have gone at once: as copies of all they had would fill the others, "+
				"only chunks with a single copy left are copied")
	case few > f.chunks[1]:
		add(degraded, "wait until they are copied", "%s with fewer copies than the %d wanted",
			some(few-f.chunks[1], "chunk"), f.wanted)
	}
	if f.damaged > 0 {
		add(degraded, "'lcfs verify MOUNTPOINT' names the files", "%s damaged on all copies", some(f.damaged, "chunk"))
	}
	if f.balance.Setting == "off" && f.balance.Bytes > 0 {
		add(healthy, "run 'lcfs set balance=gentle' to have it even them out",
			"some chunkservers are fuller than others, and chunks do not move")
	}
	return out
}

// alive counts the chunkservers that serve.
func (f *facts) alive() (n int) {
	for _, c := range f.servers {
		if c.State == "alive" {
			n++
		}
	}
	return n
}

func some(n uint64, what string) string {
	if n != 1 {
		what += "s"
	}
	return fmt.Sprint(n, " ", what)
}

func (f *facts) ofMasters() (out []reason) {
	voters, down := 0, 0
	for _, m := range f.masters {
		if m.Votes {
			voters++
			if !m.Alive {
				down++
			}
		}
	}
	health := degraded
	if down > 0 && down >= (voters-1)/2 {
		health = atRisk // the next one stops the cluster
	}
	for _, m := range f.masters {
		switch {
		case m.Leader && !m.Alive:
			out = append(out, reason{health, m.ID, "",
				fmt.Sprintf("%s leads, but the other masters cannot connect to it", m.ID),
				"check that " + m.Addr + " is its address, and open in its firewall"})
		case !m.Alive:
			r := reason{health, m.ID, "", fmt.Sprintf("%s is dead", m.ID), orDrain(m.ID)}
			if !m.Votes {
				r.Health, r.What = degraded, fmt.Sprintf("%s does not vote, and does not run", m.ID)
			}
			out = append(out, r)
		case !m.Votes:
			out = append(out, reason{degraded, m.ID, "", fmt.Sprintf("%s does not vote yet", m.ID),
				"wait until it has kept up for some seconds"})
		}
	}
	switch {
	case len(out) > 0:
	case f.private:
		out = append(out, reason{Health: healthy, What: "the only copy of all files is on this machine",
			Remedy: "back up what matters, or add machines: see 'Growing' in docs/OPERATIONS.md"})
	case voters == 1:
		out = append(out, reason{healthy, f.masters[0].ID, "",
			fmt.Sprintf(
				"%s is the only master: while it is away nothing works, and without its data all files are lost",
				f.masters[0].ID), "add two others, or keep copies with 'lcfs backup'"})
	case voters == 2:
		out = append(out, reason{Health: healthy, What: "there are two masters: while either is away nothing works",
			Remedy: "add a third"})
	}
	return out
}

func orDrain(id lcfs.ServerID) string {
	return fmt.Sprintf("start it, or take it out for good with 'lcfs drain %s'", id)
}

func (f *facts) ofServers() (out []reason) {
	for _, c := range f.servers {
		switch c.State {
		case "left":
			continue
		case "dead":
			r := reason{degraded, c.ID, "", fmt.Sprintf("%s is dead", c.ID), orDrain(c.ID)}
			if c.unused {
				r.What = fmt.Sprintf("%s has joined, but never served", c.ID)
			}
			out = append(out, r)
			continue
		case "suspect":
			out = append(out, reason{degraded, c.ID, "", fmt.Sprintf("%s does not answer", c.ID),
				"wait, or start it again"})
		}
		for _, d := range c.Sick {
			r := reason{degraded, c.ID, d.Dir, fmt.Sprintf("disk %s of %s has failed: %s", d.Dir, c.ID, d.Why),
				fmt.Sprintf("stop %s, replace or repair the disk, and start it again", c.ID)}
			if !d.Failed {
				r.What, r.Remedy = fmt.Sprintf("disk %s of %s gets nothing new: %s", d.Dir, c.ID, d.Why),
					"see the log of "+string(c.ID)
			}
			out = append(out, r)
		}
		if len(c.Sick) == 0 && c.Failed > 0 { // an older version does not say which
			out = append(out, reason{degraded, c.ID, "", fmt.Sprintf("%s of %s failed", some(uint64(c.Failed), "disk"),
				c.ID), "see the log of " + string(c.ID)})
		}
	}
	switch alive := f.alive(); {
	case alive == 0:
		out = append(out, reason{Health: unavailable, What: "no chunkserver serves", Remedy: "start one"})
	case alive < f.wanted && !f.private:
		r := reason{Health: atRisk,
			What: fmt.Sprintf("%d copies of each chunk are wanted, with %s to have them", f.wanted,
				some(uint64(alive), "chunkserver")),
			Remedy: fmt.Sprintf("add some, or run 'lcfs set replicas=%d'", alive)}
		if slices.ContainsFunc(f.servers, func(c chunkserverStatus) bool { return c.State == "dead" }) {
			r.Remedy = "bring back those that are dead, or add others"
		}
		out = append(out, r)
	}
	return out
}

// holder is somebody who has a certificate.
type holder struct {
	validity
	server lcfs.ServerID // "" for a mount
	name   string        // for people
}

func (f *facts) certified() (all []holder) {
	for _, m := range f.masters {
		all = append(all, holder{m.validity, m.ID, string(m.ID)})
	}
	for _, c := range f.servers {
		if c.State != "left" {
			all = append(all, holder{c.validity, c.ID, string(c.ID)})
		}
	}
	said := map[string]bool{} // a machine has one for all its mounts
	for _, m := range f.mounts {
		if !said[m.Client] {
			all = append(all, holder{m.validity, "", "the mount " + m.Mount + " on " + m.Host})
		}
		said[m.Client] = true
	}
	return all
}

// ofCertificates names those that should have been renewed long ago.
func (f *facts) ofCertificates() (out []reason) {
	for _, h := range f.certified() {
		if h.late() {
			out = append(out, reason{degraded, h.server, "", fmt.Sprintf("the certificate of %s ends on %s", h.name,
				h.Ends.Format(time.DateOnly)),
				"see its log; if its lcfs is older than that of the masters, replace it and start it again"})
		}
	}
	if f.replacing {
		out = append(out, reason{Health: degraded,
			What:   "the cluster's authority is being replaced, and the old one still counts",
			Remedy: "run 'lcfs authority replace' again if it has ended: it goes on"})
	}
	return out
}
