package offsitecmd

import (
	"strings"
	"testing"
	"testing/synctest"

	"lcfs/pkg/lcfs"
)

// TestRefusedAppendsMeanFullDisks has a leader that sees room on a disk which takes no chunk.
func TestRefusedAppendsMeanFullDisks(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		err := new(fetcher).retry(t.Context(), func() error {
			return lcfs.E(whatFetch, lcfs.Unavailable, lcfs.E("append", lcfs.NoSpace, nil))
		})
		if text := err.Error(); !strings.Contains(text, "chunkservers are full") || !strings.Contains(text, "add a disk") {
			t.Errorf("the fetch fails with %q", text)
		}
	})
}
