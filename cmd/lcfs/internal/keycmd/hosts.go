package keycmd

import (
	"regexp"
	"slices"
	"strings"

	"lcfs/fs"
)

// listKeysOnSameHosts returns those of some keys that lie on a host of the removed ones.
func listKeysOnSameHosts(kept []fs.Slot, gone ...fs.Slot) []fs.Slot {
	found := []fs.Slot{}
	for _, s := range kept {
		sharesHost := func(other fs.Slot) bool { return mayLieOnHostOf(s, other) || mayLieOnHostOf(other, s) }
		if slices.ContainsFunc(gone, sharesHost) {
			found = append(found, s)
		}
	}
	return found
}

// labelNumber matches the end that chooseFreeLabel adds.
var labelNumber = regexp.MustCompile(`-\d+$`)

// mayLieOnHostOf reports whether a key was used, or probably invited, on a host of another key.
func mayLieOnHostOf(s, other fs.Slot) bool {
	hosts, isGuess := listHosts(s)
	if isGuess {
		hosts = append(hosts, labelNumber.ReplaceAllString(hosts[0], ""))
	}
	others, _ := listHosts(other)
	return slices.ContainsFunc(hosts, func(host string) bool { return slices.Contains(others, host) })
}

// listHosts returns the hosts on which a key has opened the volume. If the masters know none, it
// takes the host from the label.
func listHosts(s fs.Slot) (hosts []string, isGuess bool) {
	places := s.Mounts
	if s.Last != nil {
		places = append(slices.Clone(places), *s.Last)
	}
	for _, p := range places {
		if p.Host != "" {
			hosts = append(hosts, strings.ToLower(p.Host))
		}
	}
	if len(hosts) > 0 {
		return hosts, false
	}
	return []string{strings.ToLower(s.Label[strings.Index(s.Label, "@")+1:])}, true
}
