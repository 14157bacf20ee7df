package topcmd

import (
	"fmt"
	"path"
	"slices"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/status"
	"lcfs/internal/top"
)

const (
	// farTrip is the round trip, in seconds, from which the link rather than a disk slows answers.
	farTrip = 0.005
	// usualServerWait is the wait for the servers, in seconds per second, that needs no remedy.
	usualServerWait = 0.2
)

// chooseRemedy returns a sentence about the longest wait, or "" if that wait does not matter.
func chooseRemedy(r *top.Report) string {
	if !r.Leader.Answers {
		return "The leader does not answer: run 'lcfs status', and check the link of this machine."
	}
	wait := r.Total.Waits[r.Total.Cause]
	isForServers := r.Total.Cause == top.Masters || r.Total.Cause == top.Chunkservers
	switch {
	case wait < status.NotableWait, isForServers && wait < usualServerWait:
		return ""
	case isForServers && r.IsLocal:
		return "Programs wait for the disk of this local volume: move the volume to a faster disk, or sync less often."
	}
	switch r.Total.Cause {
	case top.Lease:
		return remedyForLease(r)
	case top.Lock:
		return fmt.Sprintf("Programs wait for a lock%s: 'lcfs info FILE' names the machine and the process that hold it.",
			describePath(r, " on a file in ", findLongestWait(r)))
	case top.Space:
		return fmt.Sprintf("Programs wait for free space%s: delete files or snapshots, or raise the quota or add a "+
			"disk; 'lcfs status' says what is full.", describePath(r, " in ", findLongestWait(r)))
	case top.Chunkservers:
		return remedyForChunkservers(r)
	}
	if r.Leader.RoundTrip >= farTrip {
		return fmt.Sprintf("Programs wait for the masters over a slow link, %s for each round trip: check the "+
			"network, or run the job nearer to the leader.", formatSeconds(r.Leader.RoundTrip))
	}
	if r.Leader.IsOld {
		return "Programs wait for the masters or for leases: upgrade the masters, as this leader cannot tell which."
	}
	return "Programs wait for the masters, although the link is fast: look for a busy disk in 'lcfs status'; " +
		"without one, let the programs sync or replace files less often, or give the leader more processor time."
}

func remedyForLease(r *top.Report) string {
	rivals, where := r.Rivals, describePath(r, " in ", findLongestWait(r))
	i := slices.IndexFunc(r.Contested, func(d top.ContestedDir) bool {
		return d.ThisMount && d.Ino == findLongestWait(r).Ino
	})
	if i < 0 { // a lookup waits in the parent
		i = slices.IndexFunc(r.Contested, func(d top.ContestedDir) bool { return d.ThisMount })
	}
	if i >= 0 {
		d := r.Contested[i]
		rivals, where = slices.Concat(d.Others, rivals), describePath(r, " in ", d.Location)
	}
	const remedy = "give each machine's busy work a directory of its own."
	if len(rivals) == 0 {
		return fmt.Sprintf("Programs wait for the leases of other mounts%s: %s", where, remedy)
	}
	if rivals[0].IsLate {
		return fmt.Sprintf("Programs wait because %s does not return its lease%s: that mount is frozen or cut off, and "+
			"loses the lease after 10 s, or it has much to send; see 'lcfs status'.", cli.Escape(rivals[0].Place), where)
	}
	return fmt.Sprintf("Programs wait because %s competes for leases%s: run 'lcfs top' there to find the program, "+
		"and %s", cli.Escape(rivals[0].Place), where, remedy)
}

func remedyForChunkservers(r *top.Report) string {
	text := fmt.Sprintf("Programs wait for the chunkservers, at %s/s: ", cli.Size(uint64(r.Total.Read+r.Total.Written)))
	if r.Leader.RoundTrip >= farTrip {
		return text + fmt.Sprintf("the link is slow or full, with %s for a round trip to the leader, so check the "+
			"network.", formatSeconds(r.Leader.RoundTrip))
	}
	return text + "look for a busy disk in 'lcfs status'; without one, check the links to the chunkservers."
}

// findLongestWait returns the directory in which calls wait longest for the main cause, or zero.
func findLongestWait(r *top.Report) top.Location {
	var longest top.Dir
	for _, d := range r.Dirs {
		if d.Waits[r.Total.Cause] > longest.Waits[r.Total.Cause] {
			longest = d
		}
	}
	return longest.Location
}

// describePath returns "" if the path is unknown.
func describePath(r *top.Report, preposition string, l top.Location) string {
	if l.Path == "" {
		return ""
	}
	return preposition + cli.Escape(path.Join(r.Mount, l.Path))
}

func formatSeconds(seconds float64) string {
	switch d := time.Duration(seconds * float64(time.Second)); {
	case d < 9950*time.Microsecond:
		return fmt.Sprintf("%.1f ms", 1000*seconds)
	case d < 9999*time.Millisecond:
		return fmt.Sprintf("%.0f ms", 1000*seconds)
	}
	return fmt.Sprintf("%.0f s", seconds)
}
