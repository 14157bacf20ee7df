package target

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/settings"
)

// TestMasterElsewhere has commands look where the settings of the service have the master's data.
func TestMasterElsewhere(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lcfs.toml")
	if err := os.WriteFile(path, []byte("lcfs-master.data-dir = '/srv/m'\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("LCFS_CONFIG", path)
	a, cmd, all := &Master{}, &cobra.Command{Use: "look"}, &cobra.Command{Use: "lcfs"}
	a.DeclareFlags(cmd)
	service := &cobra.Command{Use: "master"}
	service.Flags().String("data-dir", "", "")
	all.AddCommand(cmd, service)
	if got, own := a.listMasterDirs(), settings.DefaultDataDir(); !slices.Equal(got, []string{own, own + "/master", "/srv/m"}) {
		t.Errorf("it looks in %q", got)
	}
	a.dataDir = "/given"
	if got := a.listMasterDirs(); !slices.Equal(got, []string{"/given", "/given/master"}) {
		t.Errorf("with --data-dir it looks in %q", got)
	}
}
