package mountcmd

import (
	"cmp"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/settings"
)

// TestSnapshotsSetting: a setting that was meant for restore-files does not keep a mount from
// starting, and no mistyped "off" shows the snapshots in silence.
func TestSnapshotsSetting(t *testing.T) {
	for _, c := range []struct {
		value string
		typed bool
		want  string
	}{
		{"off", true, "off"}, {" Off", true, "off"}, {"false", false, "off"}, {"ON", false, "on"},
		{"of", false, "refused"}, {".past", true, "refused"}, {".past", false, "on"}, {"history", false, "on, warned"},
	} {
		var o mountOptions
		var said strings.Builder
		cmd := &cobra.Command{Use: "mount"}
		cmd.SetErr(&said)
		cmd.Flags().StringVar(&o.snapshots, "snapshots", "on", "")
		var args []string
		if c.typed {
			args = []string{"--snapshots", c.value}
		}
		t.Setenv("LCFS_CONFIG", os.DevNull)
		t.Setenv("LCFS_SNAPSHOTS", c.value)
		if err := cmp.Or(cmd.ParseFlags(args), settings.Configure(cmd)); err != nil {
			t.Fatal(err)
		}
		got := "on"
		if err := o.parseSnapshots(cmd); err != nil {
			got = "refused"
		} else if o.Show.NoSnapshots {
			got = "off"
		}
		if said.Len() > 0 {
			got += ", warned"
		}
		if got != c.want {
			t.Errorf("%+v: %s", c, got)
		}
	}
}
