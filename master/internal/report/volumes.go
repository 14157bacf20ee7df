package report

import (
	"cmp"
	"slices"
	"time"

	"lcfs/internal/status"
	"lcfs/master/internal/local"
	"lcfs/master/internal/projects"
	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

const volumesPerView = 100

// listVolumes returns the further volumes with their use and their rules, by name. It reads no
// keyring and no mounts.
func (r *Reporter) listVolumes() (all []status.Volume) {
	var rows []state.Volume
	r.Term.View(func(v *state.View) { rows = v.Volumes() })
	slices.SortFunc(rows, func(a, b state.Volume) int { return cmp.Compare(a.Name, b.Name) })
	shares := r.Replicas.Shares()
	for page := range slices.Chunk(rows, volumesPerView) {
		r.Term.View(func(v *state.View) {
			_, saved := v.SavedBytes()
			for _, row := range page {
				own, exists := v.Project(row.Project)
				p := projects.Describe(v, &own)
				all = append(all, status.Volume{Name: row.Name, Number: row.Number, Created: time.Unix(0, row.Created),
					Suspended: v.SuspendedSince(row.Number),
					Destroyed: row.Destroyed || !exists, Bytes: p.Bytes, Files: p.Files, Metadata: p.Metadata,
					Replicas: p.Replicas, Snapshots: p.Snapshots, Saved: saved[row.Project],
					Room: describeRoom(shares[row.Number], v.SnapshotLimit(row))})
			}
		})
	}
	return all
}

// nameVolumesOf gives each mount the name of its volume, and drops those whose volume is gone.
func (r *Reporter) nameVolumesOf(all []status.Mount) []status.Mount {
	names := map[lcfs.VolumeNumber]string{lcfs.FirstVolume: ""}
	r.Term.View(func(v *state.View) {
		for _, row := range v.Volumes() {
			names[row.Number] = row.Name
		}
	})
	named := all[:0]
	for _, m := range all {
		var exists bool
		if m.Volume, exists = names[lcfs.VolumeOfClient(m.Client)]; exists {
			named = append(named, m)
		}
	}
	return named
}

// CanBackUp reports whether the first volume has its keyring, for whose owner backups and offsite
// copies are encrypted.
func (r *Reporter) CanBackUp() bool { return r.Mounts.Of(lcfs.FirstVolume).CountMembers() > 0 }

// completeVolumes adds the members, the mounts and the notes of each further volume to a status
// whose health is judged.
func (r *Reporter) completeVolumes(s *status.Cluster, mountsOf map[string][]status.Mount) {
	if len(s.Volumes) == 0 {
		return
	}
	if !r.CanBackUp() {
		s.Reasons = append(s.Reasons, status.NoBackups)
	}
	s.Reasons = append(s.Reasons, checkCapacity(r.Capacity.Outlook())...)
	for _, outOfRoom := range []bool{true, false} { // the text of the status has only the first notes
		for i := range s.Volumes {
			if v := &s.Volumes[i]; v.OutOfRoom == outOfRoom && !v.Destroyed {
				for _, found := range r.checkRoom(v.Number, v.Name, v.Bytes.Used, &v.Room) {
					s.Reasons = append(s.Reasons, newNote(v.Name, found))
				}
			}
		}
	}
	projectsOf := status.GroupProjects(s.Projects)
	for i := range s.Volumes {
		v := &s.Volumes[i]
		all := r.Mounts.Of(v.Number)
		if all == nil {
			continue
		}
		v.Members, v.Mounts, v.LastMount = all.CountMembers(), len(mountsOf[v.Name]), r.findLastMount(v.Number)
		v.NewMounts, v.Rates = all.CountNewMounts(), status.SumRates(mountsOf[v.Name])
		v.Compress = status.CompressesVolume(all.Keyring())
		v.KeyRenewal = all.KeyRenewal(uint64(v.Files.Used))
		d := volumeDiagnosis{Volume: v, mounts: mountsOf[v.Name], projects: projectsOf[v.Name],
			harmed:  r.Replicas.Backlog().Harmed[v.Number],
			cluster: &diagnosis{Cluster: s}, refusingKeyring: all.RefusingKeyring(), unreached: all.ListUnreached()}
		s.Reasons = append(s.Reasons, d.listNotes()...)
	}
}

func (r *Reporter) findLastMount(n lcfs.VolumeNumber) (last time.Time) {
	r.Term.View(func(v *state.View) {
		for _, m := range v.In(n).LastMounts() {
			if at := time.Unix(0, m.At); at.After(last) {
				last = at
			}
		}
	})
	return last
}

// Confine returns the part of a status that the members of one volume may see. The first volume's
// members see the servers, too. Other members get only the fields that are copied here, so a new
// field stays hidden from them.
func Confine(self *local.Master, s *status.Cluster, n lcfs.VolumeNumber) *status.Cluster {
	var row state.Volume
	self.State.View(func(v *state.View) { row, _ = v.Volume(n) })
	out := *s
	out.Partial = len(s.Volumes) > 0
	out.VolumesHidden = len(s.Volumes) > 0
	out.Reasons = status.WithoutVolumeNames(s.Reasons)
	if out.Partial {
		out.Stored = nil // it sums up all volumes
	}
	if n != lcfs.FirstVolume {
		out = *status.New()
		out.Health, out.OnlyVolume = s.Health, cmp.Or(row.Name, "(destroyed)")
		out.Reasons = filter(s.Reasons, func(r status.Reason) bool { return r.Volume == out.OnlyVolume })
		out.Watchers = []status.Watcher{}
		out.Chunks.Forget()
	}
	name := out.OnlyVolume
	out.Volumes = filter(s.Volumes, func(v status.Volume) bool { return v.Name == name })
	out.Mounts = filter(s.Mounts, func(m status.Mount) bool { return m.Volume == name })
	out.Projects = filter(s.Projects, func(p status.Project) bool { return p.Volume == name })
	if len(out.Volumes) > 0 {
		out.KeyRenewal = out.Volumes[0].KeyRenewal
		out.Volumes[0].Share = 0 // it follows from the other volumes
	}
	if out.Contents != nil {
		out.Contents = new(*out.Contents)
		out.Contents.Share = 0
	}
	out.PlanUpgrade(status.Installation{})
	return &out
}

// filter returns a new list, which is never nil, with the elements to keep.
func filter[T any](all []T, keep func(T) bool) []T {
	kept := []T{}
	for _, e := range all {
		if keep(e) {
			kept = append(kept, e)
		}
	}
	return kept
}
