package version

import (
	"cmp"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"time"
)

// Release names the release that these sources are, or will be. The scripts read this line.
const Release = "0.7"

// Unreported stands for the version of a process that answers, but reports none.
const Unreported = "0.3 or older"

const (
	maxLength    = 64 // of a version that a peer reports, in bytes
	commitDigits = 8
	timeLayout   = "20060102.150405"
)

// Stamp is the version that the linker has given to package main, which sets Stamp before it starts
// a goroutine. Use Current, which works for every kind of build.
var Stamp string

// Current returns the version of this program.
func Current() string {
	if Stamp != "" {
		return Stamp
	}
	info, _ := debug.ReadBuildInfo() // nil without modules
	return describeBuild(info)
}

// describeBuild makes a version from the commit that Go has recorded, as scripts/lib.sh does from
// git.
func describeBuild(info *debug.BuildInfo) string {
	if info == nil || info.Main.Path != "lcfs" { // a program that imports lcfs has commits of its own
		return Release
	}
	vcs := map[string]string{}
	for _, s := range info.Settings {
		vcs[s.Key] = s.Value
	}
	at, err := time.Parse(time.RFC3339, vcs["vcs.time"])
	if err != nil || len(vcs["vcs.revision"]) < commitDigits {
		return Release
	}
	v := Release + "+git" + at.UTC().Format(timeLayout) + "." + vcs["vcs.revision"][:commitDigits]
	if vcs["vcs.modified"] == "true" {
		v += ".dirty"
	}
	return v
}

// OfPeer makes the version that a peer has reported fit for a message. The version is cut to 64
// bytes, and each byte that has no place in a version becomes "?". "" becomes Unreported.
func OfPeer(reported string) string {
	b := []byte(reported[:min(len(reported), maxLength)])
	for i, c := range b {
		if !('a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' ||
			strings.IndexByte(".+-_~", c) >= 0) {
			b[i] = '?'
		}
	}
	return cmp.Or(string(b), Unreported)
}

// Parts are the facts in a version. A fact that the version lacks is zero.
type Parts struct {
	Release  string    `json:"release"`
	Commit   string    `json:"commit"`
	Time     time.Time `json:"commit_time,omitzero"`
	Modified bool      `json:"modified"` // the sources differed from the commit
}

var syntax = regexp.MustCompile(`^(\d+(?:\.\d+)+)(?:\+git(\d{8}\.\d{6})\.([0-9a-f]+)(\.dirty)?)?$`)

// Parse splits a version. A stamp of another form has no parts.
func Parse(v string) Parts {
	m := syntax.FindStringSubmatch(v)
	if m == nil {
		return Parts{}
	}
	at, _ := time.Parse(timeLayout, m[2]) // zero if there is none
	return Parts{Release: m[1], Commit: m[3], Time: at, Modified: m[4] != ""}
}

// Shorten leaves the time out of a version, for tables: 0.4+1a2b3c4d.
func Shorten(v string) string {
	if m := syntax.FindStringSubmatch(v); m != nil && m[3] != "" {
		return m[1] + "+" + m[3] + m[4]
	}
	return v
}

// IsOlder reports whether a is certainly older than b. Builds of one release are ordered by the
// times of their commits, if both have one. A stamp of another form is only newer than Unreported.
// "" means unknown, and is neither older nor newer.
func IsOlder(a, b string) bool {
	if a == b || b == "" {
		return false
	}
	x, y := Parse(a), Parse(b)
	if x.Release == "" || y.Release == "" {
		return a == Unreported
	}
	order := slices.CompareFunc(strings.Split(x.Release, "."), strings.Split(y.Release, "."),
		func(m, n string) int { return cmp.Or(cmp.Compare(len(m), len(n)), cmp.Compare(m, n)) })
	return order < 0 || order == 0 && !x.Time.IsZero() && x.Time.Before(y.Time)
}
