package cli

import (
	"fmt"
	"runtime/debug"
	"strings"
)

// Stamp is the version that scripts/build has given to package main. Use Version, which works
// for every kind of build.
var Stamp string

// Version returns the version that scripts/build has stamped. Failing that, it returns the
// module version or the commit that Go has recorded, or at least the version of Go.
func Version() string {
	info, _ := debug.ReadBuildInfo() // nil without modules
	return versionOf(Stamp, info)
}

func versionOf(stamped string, info *debug.BuildInfo) string {
	if stamped != "" {
		return stamped
	}
	if info == nil {
		return "unknown"
	}
	if v := info.Main.Version; v != "" && v != "(devel)" {
		return v
	}
	commit, changed := "", ""
	for _, s := range info.Settings {
		switch {
		case s.Key == "vcs.revision":
			commit = s.Value[:min(7, len(s.Value))]
		case s.Key == "vcs.modified" && s.Value == "true":
			changed = "-dirty"
		}
	}
	if commit != "" {
		return commit + changed
	}
	return fmt.Sprintf("unknown (built with %s from sources without git)", strings.TrimSpace(info.GoVersion))
}
