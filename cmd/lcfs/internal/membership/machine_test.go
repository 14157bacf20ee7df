package membership

import (
	"errors"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/embedded"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

func saveMembership(t *testing.T, stateDir string, cid lcfs.ClusterID) *Membership {
	ca, err := pki.NewCA(cid)
	if err != nil {
		t.Fatal(err)
	}
	m := &Membership{Dir: filepath.Join(stateDir, cid.String())}
	if m.Identity, err = ca.NewIdentity(lcfs.RoleClient, "client-1", time.Now()); err == nil {
		err = errors.Join(os.Mkdir(m.Dir, 0o700), m.Identity.Save(m.Dir))
	}
	if err != nil {
		t.Fatal(err)
	}
	return m
}

// TestPrivateMountPointStaysPrivate: the disk of a local volume is absent, and the machine has
// joined a cluster. Files for the local volume must not land in that cluster.
func TestPrivateMountPointStaysPrivate(t *testing.T) {
	t.Setenv("LCFS_CONFIG", os.DevNull)
	t.Setenv("XDG_DATA_HOME", t.TempDir())
	if embedded.Exists(settings.DefaultDataDir()) {
		t.Skip("root has a volume in the default place")
	}
	state, cmd := t.TempDir(), &cobra.Command{}
	cmd.Flags().String("data-dir", t.TempDir(), "")
	cmd.Flags().String("disk", t.TempDir(), "")
	cmd.Flags().String("fast-disk", "", "")
	local, shared := saveMembership(t, state, lcfs.ClusterID{1}), saveMembership(t, state, lcfs.ClusterID{2})
	local.KeepDataDir(filepath.Join(t.TempDir(), "absent"))
	if err := errors.Join(local.ClaimMountPoint("/private"),
		os.WriteFile(filepath.Join(shared.Dir, JoinedFile), nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	for point, want := range map[string]lcfs.ClusterID{"/private": {}, "/other": shared.Identity.CID} {
		if got := ClusterOfMountPoint(cmd, state, point); got != want {
			t.Errorf("%s gets the cluster %s, want %s", point, got, want)
		}
	}
}

// TestOnlyDeletedClusterIsGone: 'lcfs key' passes over the key of a cluster that is gone.
func TestOnlyDeletedClusterIsGone(t *testing.T) {
	m := &Membership{Dir: t.TempDir()}
	if !m.HasCluster() {
		t.Error("a cluster that never had its data in a mount counts as gone")
	}
	if m.KeepDataDir(filepath.Join(t.TempDir(), "deleted")); m.HasCluster() {
		t.Error("a deleted trial counts as a cluster")
	}
}
