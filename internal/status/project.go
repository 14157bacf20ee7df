package status

import (
	"cmp"
	"fmt"
	"slices"

	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// Reports warn of a project that uses so many percent of a quota.
const (
	Filling    = 80
	NearlyFull = 95
	Full       = 100
)

// Project is a directory tree with rules of its own. The masters do not know its path.
type Project struct {
	ID    lcfs.ProjectID `json:"id"`
	Label string         `json:"label,omitempty"`
	Outer lcfs.ProjectID `json:"outer,omitzero"` // 0: the volume
	Inode lcfs.Ino       `json:"inode"`          // of the top directory
	Bytes Quota          `json:"bytes"`
	Files Quota          `json:"files"`
	// Metadata is in bytes. Its limit follows from the other two.
	Metadata Quota `json:"metadata,omitzero"`
	// Replicas, Snapshots and Compress are the rules that hold, wherever they are set.
	Replicas  int  `json:"replicas"`
	Snapshots bool `json:"snapshots"`
	Compress  bool `json:"compress"`
	// Saved is by how many bytes compression has shrunk the present files, in each replica.
	Saved int64 `json:"saved"`
	// Volume is the name of its volume, or "" for the first one.
	Volume string `json:"volume,omitempty"`
}

// Quota is a project's use of bytes, files or metadata, with its limit. Both include the inner
// projects.
type Quota struct {
	Used  int64 `json:"used"`
	Limit int64 `json:"limit,omitempty"` // 0: none
}

// Percent returns the use in percent of the limit, or 0 without a limit. It reaches Full only if no
// room is left, and exceeds Full if the limit was set below the use.
func (q Quota) Percent() float64 {
	if q.Limit <= 0 {
		return 0
	}
	percent := 100 * float64(q.Used) / float64(q.Limit)
	if q.Used < q.Limit { // a float rounds large numbers
		return min(percent, 99.99)
	}
	return max(percent, Full)
}

// Percent returns the Percent of the fullest quota.
func (p *Project) Percent() float64 {
	return max(p.Bytes.Percent(), p.Files.Percent(), p.Metadata.Percent())
}

// Name returns the id, and the label in quotes. It is safe to print on a terminal.
func (p *Project) Name() string {
	if p.Label == "" {
		return p.ID.String()
	}
	return fmt.Sprintf("%s %q", p.ID, p.Label)
}

// SortFullest sorts projects by their Percent, then by their bytes, the highest first.
func SortFullest(all []Project) {
	slices.SortFunc(all, func(a, b Project) int {
		return cmp.Or(cmp.Compare(b.Percent(), a.Percent()), cmp.Compare(b.Bytes.Used, a.Bytes.Used),
			cmp.Compare(a.ID, b.ID))
	})
}

// MarkCompression sets Compress in all projects of a volume, by the rules in its keyring. k may be
// nil.
func MarkCompression(all []Project, k *keys.Keyring, root lcfs.Ino) {
	if k == nil {
		return
	}
	rules, byID := map[lcfs.Ino]bool{}, map[lcfs.ProjectID]*Project{}
	for _, r := range k.CompressionRules() {
		rules[r.Dir] = r.On
	}
	for i := range all {
		byID[all[i].ID] = &all[i]
	}
	for i := range all {
		all[i].Compress = rules[root]
		for p, depth := &all[i], 0; p != nil && depth <= lcfs.MaxProjectDepth; p, depth = byID[p.Outer], depth+1 {
			if on, hasRule := rules[p.Inode]; hasRule {
				all[i].Compress = on
				break
			}
		}
	}
}

// CompressesVolume reports whether a volume's own rule for compression is on. k may be nil.
func CompressesVolume(k *keys.Keyring) bool {
	return k != nil && slices.ContainsFunc(k.CompressionRules(), func(r keys.CompressionRule) bool {
		return r.On && r.FID == k.RootFID()
	})
}

// DescribeSaving returns a text such as "3 GiB (60 %)", for so many saved bytes among the plain
// ones.
func DescribeSaving(saved, plain int64) string {
	if saved <= 0 {
		return "nothing"
	}
	return fmt.Sprintf("%s (%.0f %%)", Size(uint64(saved)), min(100*float64(saved)/float64(max(plain, saved)), 99))
}
