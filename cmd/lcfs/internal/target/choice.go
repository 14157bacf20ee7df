package target

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/embedded"
	"lcfs/internal/status"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// Choice is the cluster that a command has chosen, saved for a process that runs later and
// elsewhere. Unlike the rules of chooseCluster, it does not depend on what runs or is mounted.
type Choice struct {
	MasterDir string   `toml:"master-dir,omitempty"` // of the cluster's master on this machine
	DataDir   string   `toml:"data-dir"`
	StateDir  string   `toml:"state-dir"`
	Masters   []string `toml:"masters"`
}

// Choose returns the cluster of a, whose masters have to answer.
func (a *Master) Choose(ctx context.Context) (Choice, error) {
	s, err := a.FetchCluster(ctx)
	if err != nil {
		return Choice{}, err
	}
	c := Choice{DataDir: a.dataDir, StateDir: a.identitiesDir(), Masters: ListMasters(&s)}
	if len(c.Masters) == 0 { // a member of a further volume sees none
		c.Masters = a.masters
	}
	if len(a.masters) == 0 && a.notLocal == nil || a.findOperator(ctx) != nil {
		for _, dir := range a.listMasterDirs() {
			if conn, err := net.Dial("unix", filepath.Join(dir, client.ControlSocket)); err == nil {
				conn.Close()
				c.MasterDir, _ = filepath.Abs(dir) // MakeAbsolute reports the failure
				break
			}
		}
	}
	return c, errors.Join(settings.MakeAbsolute(&c.DataDir), settings.MakeAbsolute(&c.StateDir))
}

// ListMasters returns the addresses of the masters in a status.
func ListMasters(s *status.Cluster) (addrs []string) {
	for _, m := range s.Masters {
		if m.Addr != "" {
			addrs = append(addrs, m.Addr)
		}
	}
	return addrs
}

// Call calls the masters until one gives another answer than Unavailable. A machine whose master
// is dead or hangs calls the other masters in that master's name, as it may have no other identity.
func (c Choice) Call(ctx context.Context, cmd *cobra.Command,
	call func(context.Context, wire.AdminClient) error) error {
	if c.MasterDir != "" {
		if conn, err := client.DialLocal(filepath.Join(c.MasterDir, client.ControlSocket)); err == nil {
			defer conn.Close()
			if call(ctx, wire.NewAdminClient(conn)) == nil {
				return nil
			}
		}
		if identity, err := pki.Load(c.MasterDir); err == nil {
			own := &membership.Membership{Identity: identity}
			err = own.CallMasters(ctx, membership.ReachableMasters(ctx, c.Masters), call)
			if err == nil || lcfs.KindOf(err) == lcfs.Unavailable { // otherwise this master may have left
				return err
			}
		}
	}
	return (&Master{cmd: cmd, dataDir: c.DataDir, stateDir: c.StateDir, masters: c.Masters}).CallAnyMaster(ctx, call)
}

// IsUnmounted reports whether the cluster is a local volume whose process has ended in order. A
// killed master leaves its socket behind.
func (c Choice) IsUnmounted() bool {
	_, err := os.Stat(filepath.Join(c.MasterDir, client.ControlSocket))
	return c.MasterDir != "" && embedded.Exists(filepath.Dir(c.MasterDir)) && len(c.Masters) <= 1 &&
		err != nil && !settings.HasServices()
}
