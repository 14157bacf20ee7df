package ageing

import (
	"testing"
	"time"

	"lcfs/internal/upkeep"
)

// TestDormantFileIsJoined: a tenth of the pages pays for a join only after a long rest.
func TestDormantFileIsJoined(t *testing.T) {
	runOn(t, localVolume, func(c *cluster) {
		p := newProgram(c)
		p.savePages("image", 8*mib)
		p.overwrite("image", p.choosePages("image", 600))
		for _, rest := range []time.Duration{24 * time.Hour, upkeep.DormantAfter} {
			c.restartAt(time.Now().Add(rest))
			c.rest(time.Minute)
			if n := len(c.listExtents("image")); (n < 16) != (rest == upkeep.DormantAfter) {
				c.Errorf("after %v, the file has %d extents", rest, n)
			}
		}
		p.compareFiles()
	})
}
