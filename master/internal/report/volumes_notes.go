package report

import (
	"fmt"
	"math"
	"slices"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
)

// volumeDiagnosis has the facts about one further volume. Its members can cause or claim each of
// them, so none counts for the cluster's health. The members read the notes, too.
type volumeDiagnosis struct {
	*status.Volume
	cluster  *diagnosis
	mounts   []status.Mount
	projects []status.Project

	harmed          bool                     // see replicas.Backlog.Harmed
	refusingKeyring []string                 // see mounts.Mounts.RefusingKeyring
	unreached       map[lcfs.ServerID]string // see mounts.Mounts.ListUnreached
}

// listNotes returns at most one reason of each kind.
func (d *volumeDiagnosis) listNotes() (notes []status.Reason) {
	own := diagnosis{Cluster: &status.Cluster{Mounts: d.mounts}}
	for _, found := range [][]status.Reason{d.checkSuspension(),
		d.checkFiles(), d.checkKeyring(), d.checkQuota(), checkProjectQuotas(d.projects, d.Name), d.checkPorts(),
		d.checkProjectReplicas(), own.checkCertificates(), own.checkCrashes(), own.checkLostLocks(),
		own.checkWaitingChanges()} {
		if len(found) > 0 {
			notes = append(notes, newNote(d.Name, found[0]))
		}
	}
	return notes
}

// newNote turns a finding into a hint about a further volume.
func newNote(volume string, found status.Reason) status.Reason {
	r := status.Reason{Health: status.Healthy, Volume: volume, What: "in volume " + volume + ", " + found.What,
		Remedy: found.Remedy, Level: found.Level}
	if found.Topic != "" {
		r.Topic = found.Topic + " in volume " + volume
	}
	return r
}

func (d *volumeDiagnosis) checkSuspension() []status.Reason {
	if d.Suspended.IsZero() {
		return nil
	}
	return []status.Reason{{What: "programs wait, as the operator has suspended the volume",
		Remedy: "'lcfs volume set " + d.Name + " --resume' on a master lets them go on"}}
}

// checkFiles tells the operator whom to ask: only a member can name the files of lost chunks.
func (d *volumeDiagnosis) checkFiles() []status.Reason {
	if !d.harmed {
		return nil
	}
	return []status.Reason{{What: "some files cannot be read", Topic: "the unreadable files",
		Remedy: "'lcfs verify MOUNTPOINT' names them on a machine that mounts the volume"}}
}

func (d *volumeDiagnosis) checkKeyring() []status.Reason {
	if len(d.refusingKeyring) == 0 {
		return nil
	}
	return []status.Reason{{What: "the masters' keyring is older than that of " + d.refusingKeyring[0] +
		": files may be unreadable, and removed members may be back",
		Remedy: "run 'lcfs key publish --volume " + d.Name + "' on the machine that made the volume",
		Topic:  "the keyring"}}
}

func (d *volumeDiagnosis) checkQuota() []status.Reason {
	percent, of, flag := d.Percent(), "metadata", "--quota SIZE --files COUNT"
	switch {
	case percent < status.Filling:
		return nil
	case percent == d.Bytes.Percent():
		of, flag = "bytes", "--quota SIZE"
	case percent == d.Files.Percent():
		of, flag = "files", "--files COUNT"
	}
	return []status.Reason{{What: fmt.Sprintf("%.0f %% of the quota of %s is used", math.Floor(percent), of),
		Topic: "the quota", Level: countQuotaMarks(percent) - 1,
		Remedy: fmt.Sprintf("delete files there, or run 'lcfs volume set %s %s' on a master", d.Name, flag)}}
}

func (d *volumeDiagnosis) checkPorts() []status.Reason {
	for i := range d.cluster.Chunkservers {
		if c := &d.cluster.Chunkservers[i]; c.PortsJudged && d.unreached[c.ID] != "" {
			return []status.Reason{{What: fmt.Sprintf("the mount %s cannot connect to %s", d.unreached[c.ID], c.ID),
				Remedy: "open the way from its machine to " + c.Addr + " (TCP)", Topic: "the mounts' connections"}}
		}
	}
	return nil
}

func (d *volumeDiagnosis) checkProjectReplicas() []status.Reason {
	for _, p := range d.projects {
		if p.Replicas > d.Replicas && p.Replicas > d.cluster.countLiveChunkservers() {
			return []status.Reason{{
				What:   fmt.Sprintf("a project wants %d replicas of its chunks, and fewer chunkservers run", p.Replicas),
				Remedy: "add chunkservers, or run 'lcfs project set PATH --replicas default'",
				Topic:  "the replicas of projects"}}
		}
	}
	return nil
}

// findWisher says whose rule makes chunks want so many replicas, and which command changes that
// rule. It returns "" if only a project inside a further volume does. It names no volume, because
// the first volume's members read the result.
func (d *diagnosis) findWisher(replicas int) (who, command string) {
	wishes := func(p status.Project) bool { return p.Replicas == replicas && p.Volume == "" }
	switch {
	case len(d.Volumes) == 0 || slices.ContainsFunc(d.Projects, wishes):
		return "a project", "lcfs project set PATH"
	case slices.ContainsFunc(d.Volumes, func(v status.Volume) bool { return v.Replicas == replicas }):
		return "a volume", "lcfs volume set NAME"
	}
	return "", ""
}
