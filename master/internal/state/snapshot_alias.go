package state

import (
	"fmt"
	"slices"
	"strings"

	"lcfs/pkg/lcfs"
)

// An alias names a snapshot of all volumes in a further volume in which its name was in use. So no
// member can take a name from the operator or the schedule. The alias is stored, because mounts
// rely on names that never change.
type alias struct {
	volume lcfs.VolumeNumber
	name   string
}

// scopeOrAliasesField writes or reads the end of a snapshot's row.
func scopeOrAliasesField(c *codec, s *Snapshot) {
	if !c.hasOptionalField(s.Scope.single || len(s.aliases) > 0) {
		return
	}
	listField(c, &s.aliases, func(a *alias) {
		u32Field(c, &a.volume)
		stringField(c, &a.name)
	})
	if scopeField(c, &s.Scope); c.reading && s.Scope.single == (len(s.aliases) > 0) {
		c.in.Fail() // a record has one encoding
	}
}

// nameIn returns the snapshot's name in a volume.
func (s *Snapshot) nameIn(n lcfs.VolumeNumber) string {
	for _, a := range s.aliases {
		if a.volume == n {
			return a.name
		}
	}
	return s.Name
}

// chooseAliases returns the aliases for a new snapshot of all volumes.
func chooseAliases(name string, others []Snapshot) (chosen []alias) {
	used := map[alias]bool{}
	for _, s := range others {
		if s.Going {
			continue
		}
		for _, a := range append(slices.Clip(s.aliases), alias{s.Scope.volume, s.Name}) {
			if used[a] = true; a.name == name {
				chosen = append(chosen, a)
			}
		}
	}
	for i := range chosen {
		for n, a := 2, &chosen[i]; used[*a] || used[alias{lcfs.FirstVolume, a.name}]; n++ {
			a.name = NumberedName(name, n)
		}
	}
	return chosen
}

// NumberedName returns NAME-N, with NAME cut so that the result is a file name.
func NumberedName(name string, n int) string {
	suffix := fmt.Sprint("-", n)
	return strings.ToValidUTF8(name[:min(len(name), lcfs.MaxName-len(suffix))], "") + suffix
}
