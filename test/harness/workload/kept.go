package workload

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
)

// Kept returns an error that names a file or directory which the program created successfully but
// which is in none of the places in found. A place is the volume, or the lost changes that the
// program's surviving mount has salvaged. It maps names, as the program knows them, to content. The
// target of the program's last call may be missing, and a moved file may be back under its old
// name.
func (p *Program) Kept(found ...map[string][]byte) error {
	var last op
	if len(p.ops) > 0 {
		last = p.ops[len(p.ops)-1]
	}
	for name, f := range p.now {
		if isAffectedBy(name, last.from) || isAffectedBy(name, last.to) {
			continue
		}
		kept := false
		for _, place := range found {
			for _, name := range p.currentAndFormerNames(name) {
				got, ok := place[name]
				kept = kept || ok && (f == nil || f.matchesRecent(got))
			}
		}
		if !kept {
			return Wrong{fmt.Errorf("%s is nowhere as it was", name)}
		}
	}
	return nil
}

// currentAndFormerNames returns a name, and those that it had before changes that may have been
// lost.
func (m *model) currentAndFormerNames(name string) []string {
	all := []string{name}
	for _, o := range slices.Backward(m.ops[m.sure:]) {
		if o.from != "" && isAffectedBy(name, o.to) {
			name = o.from + name[len(o.to):]
			all = append(all, name)
		}
	}
	return all
}

func isAffectedBy(name, changed string) bool {
	return changed != "" && (name == changed || strings.HasPrefix(name, changed+"/"))
}

// matchesRecent reports whether got is what the file had, with the last write or without.
func (f *file) matchesRecent(got []byte) bool {
	before := file{synced: f.synced, writes: f.writes[:max(0, len(f.writes)-1)]}
	return bytes.Equal(got, f.content()) || bytes.Equal(got, before.content())
}
