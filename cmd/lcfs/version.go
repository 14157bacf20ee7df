package main

import (
	"fmt"
	"runtime/debug"
	"strings"

	"github.com/spf13/cobra"
)

// stamp is the version that scripts/build has given to package main. Use buildVersion, which works
// for every kind of build.
var stamp string

// buildVersion returns the version that scripts/build has stamped. Failing that, it returns the
// module version or the commit that Go has recorded, or at least the version of Go.
func buildVersion() string {
	info, _ := debug.ReadBuildInfo() // nil without modules
	return versionOf(stamp, info)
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

func versionCommand() *cobra.Command {
	return &cobra.Command{Use: "version", Short: "Print the version", Args: exactly(0, "no arguments"),
		Example: "  lcfs version",
		RunE: func(c *cobra.Command, _ []string) error {
			_, err := fmt.Fprintln(c.OutOrStdout(), "lcfs "+buildVersion())
			return err
		}}
}
