package target

import (
	"context"
	"fmt"
	"io"
	"slices"

	"lcfs/cmd/lcfs/internal/daemon"
)

// WarnOfLostRule prints one warning if a copy in the mount of any of the directories may lose
// '--compress off'. Each command that copies calls it before the first copy, as it may be killed.
func WarnOfLostRule(ctx context.Context, warn io.Writer, dirs ...string) {
	if slices.ContainsFunc(dirs, func(dir string) bool { return daemon.MayLoseRule(ctx, dir) }) {
		fmt.Fprintln(warn, "lcfs: warning: "+daemon.LostRuleWarning)
	}
}
