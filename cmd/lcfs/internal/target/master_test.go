package target

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/daemon"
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

func TestRefuseSeveralVolumes(t *testing.T) {
	mount := func(volume, point string) *daemon.Client {
		return &daemon.Client{State: daemon.State{Volume: volume, Mounts: []string{point}}}
	}
	all := []*daemon.Client{mount("1", "/part"), mount("1", "/hr"), mount("2", "/ci")}
	member, operator := &Master{stateDir: "keys"}, &Master{}
	if err := errors.Join(member.refuseSeveralVolumes(all[:2]), operator.refuseSeveralVolumes(all)); err != nil {
		t.Error(err)
	}
	if err := member.refuseSeveralVolumes(all); err == nil || !strings.Contains(err.Error(), "--mount /ci") {
		t.Errorf("two volumes give %v", err)
	}
}
