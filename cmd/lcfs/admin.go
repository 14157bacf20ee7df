package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lcfs/chunkserver"
	"lcfs/embedded"
	"lcfs/master"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/wire"
)

// admin connects to a master: through the control socket in the data directory if there is one,
// otherwise over the network.
type admin struct {
	cmd      *cobra.Command // the command that owns these flags
	dataDir  string
	stateDir string
	masters  []string
	mount    string // a path in a mount of the cluster
	notLocal error  // set if the chosen mount's masters are not in dataDir
}

// masterIn returns the master whose data is in dataDir, for a command that has no flags to choose
// it.
func masterIn(cmd *cobra.Command, dataDir string) *admin { return &admin{cmd: cmd, dataDir: dataDir} }

// declareClientFlags adds the flags of a command that also works on machines without a master.
func (a *admin) declareClientFlags(cmd *cobra.Command) {
	a.flags(cmd)
	stateDirFlag(cmd, &a.stateDir)
	mastersFlag(cmd, &a.masters)
}

func (a *admin) flags(cmd *cobra.Command) {
	a.cmd = cmd
	cmd.Flags().StringVar(&a.dataDir, "data-dir", defaultDataDir(),
		"data directory of a master on this machine, or of a mount with its own cluster")
	cmd.Flags().StringVar(&a.mount, "mount", "", "mount point of the cluster, if this machine has several")
	cmd.PreRunE = func(cmd *cobra.Command, _ []string) error { return a.chooseCluster(cmd) }
}

// listMasterDirs returns the directories in which a master on this machine may have its data:
// --data-dir and, if that has its default value, the directory in the settings of the master's
// service.
func (a *admin) listMasterDirs() []string {
	dirs := []string{a.dataDir, filepath.Join(a.dataDir, "master")}
	if a.dataDir != defaultDataDir() {
		return dirs
	}
	if dir := serviceDir(a.cmd); dir != "" {
		dirs = append(dirs, dir)
	}
	return dirs
}

// serviceDir returns the data directory that the configuration file names for this machine's
// master, or "".
func serviceDir(cmd *cobra.Command) string {
	service, _, err := cmd.Root().Find([]string{"master"})
	if err != nil {
		return ""
	}
	settings, _, _ := readConfig(service) // configure has already refused a broken file
	dir, _ := settings["data-dir"].(string)
	if dir, _ = expandHome(dir); !filepath.IsAbs(dir) { // the master refuses such a setting
		return ""
	}
	return dir
}

// local connects to the master whose data directory was given. The error has kind NotFound if no
// master runs there.
func (a *admin) local() (wire.AdminClient, func(), error) {
	if a.notLocal != nil {
		return nil, nil, a.notLocal
	}
	for _, dir := range a.listMasterDirs() {
		what, socket := "reach the master in "+dir, filepath.Join(dir, client.ControlSocket)
		// a killed master leaves its socket behind
		if probe, err := net.Dial("unix", socket); errors.Is(err, os.ErrPermission) {
			return nil, nil, fail(what, errors.New("only the user who runs the master may connect to it"), permitted(&fs.PathError{Path: dir}))
		} else if err != nil {
			continue
		} else {
			probe.Close()
		}
		conn, err := client.DialLocal(socket)
		if err != nil {
			return nil, nil, fail(what, err, "")
		}
		return wire.NewAdminClient(conn), func() { conn.Close() }, nil
	}
	return nil, nil, a.noMasterError()
}

// noMasterError returns the error for a data directory in which no master runs. The error says
// where to find a master.
func (a *admin) noMasterError() error {
	f := &failure{what: "find a master", why: "no master runs on this machine, in " + a.dataDir, status: exitFailure,
		cause: lcfs.NotFound, remedy: "run this on a master, as root or with its --data-dir"}
	if embedded.Exists(a.dataDir) {
		f.why, f.remedy = "the cluster in "+a.dataDir+" does not run", "mount it, or start its master if that is a service"
		return f
	}
	for _, dir := range a.listMasterDirs() {
		if master.Exists(dir) {
			f.why, f.remedy = "the master in "+dir+" does not run", "start it, or run this on another master"
			return f
		}
	}
	if !isRoot() && hasServices() {
		f.why, f.remedy = "only root may ask the services of this machine", "run the command with sudo"
		return f
	}
	var hosts []string
	for _, addr := range slices.Concat(joinedElsewhere(a.identitiesDir())...) {
		host, _, _ := net.SplitHostPort(addr)
		hosts = append(hosts, host)
	}
	if len(hosts) > 0 {
		f.why, f.remedy = "no master runs on this machine", "run this on "+strings.Join(hosts, " or ")+", with the --data-dir of its master if it has another"
	}
	return f
}

// identitiesDir returns the directory of this machine's identities, also for commands without
// --state-dir.
func (a *admin) identitiesDir() string {
	return cmp.Or(a.stateDir, os.Getenv("LCFS_STATE_DIR"), defaultStateDir())
}

// anywhere calls the master on this machine whose data directory was given. If that master does not
// run, anywhere calls a master of the cluster that this machine has joined.
func (a *admin) anywhere(ctx context.Context, call func(context.Context, wire.AdminClient) error) error {
	masters, missing := a.masters, error(nil)
	if len(masters) == 0 {
		c, done, err := a.local()
		if err == nil {
			defer done()
			return wire.FromStatus(call(ctx, c))
		}
		joined := joinedElsewhere(a.identitiesDir())
		if !errors.Is(err, lcfs.NotFound) {
			return err
		}
		if len(joined) == 0 {
			return a.callAsChunkserver(ctx, err, call)
		}
		if len(joined) > 1 {
			return fail("find a master", fmt.Errorf("this machine has joined %d clusters", len(joined)),
				"choose one: --master "+strings.Join(joined[0], ",")+" or --master "+strings.Join(joined[1], ","))
		}
		masters, missing = joined[0], err
	}
	masters = answering(ctx, masters)
	m, err := findMember(ctx, a.identitiesDir(), masters)
	if errors.Is(err, lcfs.NotFound) {
		return a.callAsChunkserver(ctx, err, call)
	}
	if err != nil {
		return err
	}
	if missing != nil && a.isOtherCluster(m.identity.CID) {
		return missing
	}
	return m.call(ctx, masters, call)
}

// callAsChunkserver calls the masters with the identity of this machine's chunkserver, on a machine
// that has no identity for mounts. It returns otherwise if there is no chunkserver, or if the
// machine has a stopped master and no other answers.
func (a *admin) callAsChunkserver(ctx context.Context, otherwise error,
	call func(context.Context, wire.AdminClient) error) error {
	masterDir, disk := serverDirs(a.cmd)
	identity, err := pki.Load(disk)
	if err != nil || a.dataDir != defaultDataDir() || a.mount != "" || a.notLocal != nil {
		return otherwise
	}
	masters := a.masters
	if len(masters) == 0 {
		masters, _ = chunkserver.KnownMasters(disk)
	}
	err = (&membership{identity: identity}).call(ctx, answering(ctx, masters), call)
	if len(masters) == 0 || lcfs.KindOf(err) == lcfs.Unavailable && master.Exists(masterDir) {
		return otherwise
	}
	return err
}

// isOtherCluster reports whether the given data directory belongs to a cluster other than joined.
func (a *admin) isOtherCluster(joined lcfs.ClusterID) bool {
	if a.dataDir == defaultDataDir() {
		return false
	}
	for _, dir := range a.listMasterDirs() {
		if identity, err := pki.Load(dir); err == nil && master.Exists(dir) {
			return identity.CID != joined
		}
	}
	return false
}

// call tries the masters in turn until one is available.
func (m *membership) call(ctx context.Context, masters []string,
	call func(context.Context, wire.AdminClient) error) (err error) {
	for _, addr := range masters {
		conn, e := client.Network{}.DialMaster(addr, m.identity)
		if e != nil {
			err = e
			continue
		}
		err = wire.FromStatus(call(ctx, wire.NewAdminClient(conn)))
		conn.Close()
		if lcfs.KindOf(err) != lcfs.Unavailable { // Unavailable: this master is down or knows no leader
			return err
		}
	}
	return err
}

// status returns the status, as JSON, from the first master that answers.
func (a *admin) status(ctx context.Context) (b []byte, err error) {
	for _, alone := range []bool{false, true} { // without a leader, any master reports its own view
		err = a.anywhere(ctx, func(ctx context.Context, c wire.AdminClient) (err error) {
			b, err = statusOf(ctx, c, alone)
			return err
		})
		if lcfs.KindOf(err) != lcfs.Unavailable {
			break
		}
	}
	return b, err
}

// statusOf asks one master for the status, with a timeout.
func statusOf(ctx context.Context, c wire.AdminClient, alone bool) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	r, err := c.Status(ctx, &wire.StatusRequest{Alone: alone})
	return r.GetJson(), err
}

// known reports whether the master at addr accepts this machine's identity. A master that does not
// answer counts as accepting.
func (m *membership) known(ctx context.Context, addr string) bool {
	conn, err := client.Network{}.DialMaster(addr, m.identity)
	if err == nil {
		defer conn.Close()
		_, err = statusOf(ctx, wire.NewAdminClient(conn), true)
	}
	return lcfs.KindOf(wire.FromStatus(err)) != lcfs.Unauthenticated
}
