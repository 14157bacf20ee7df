package projectcmd

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/csi"
	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/process"
	"lcfs/cmd/lcfs/internal/ruleflags"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/fs"
)

type csiOptions struct {
	endpoint, name, nodeID, only string
	groupPolicy                  string
	allowed                      csi.Allowed
	awaitMount, check            bool
}

func csiCommand() *cobra.Command {
	o := &csiOptions{}
	cmd := &cobra.Command{
		Use: "csi DIR", Short: "Offer volumes to Kubernetes, as a CSI driver",
		Long: `Serves the Container Storage Interface at a socket, in the foreground. Each volume is a project with a
quota below DIR, which lies in a mount; the driver creates DIR. A node publishes a volume as a bind mount. Clones and
snapshots show their source at one moment, and share its bytes.

Another process runs the mount, so you can stop or kill the driver while volumes are in use. The driver manages only
the volumes and snapshots that it has made. A volume with the attribute 'path' is an existing directory instead,
which must lie in a directory of --allow or --allow-read. These paths begin at the top of the mount.

Run it as root, with CAP_SYS_ADMIN. The controller needs a mount that shows snapshots, with a key that may create
projects ('lcfs key add --projects=own'); a node takes any mount. A StorageClass can have the parameters files, replicas
and snapshots, with the values of 'lcfs project set', and fsGroupChangePolicy, with those of --group-policy.`,
		Example: `  lcfs csi /mnt/team/kubernetes --endpoint unix:///run/lcfs-csi.sock
  lcfs csi /mnt/team/kubernetes --endpoint unix:///csi/csi.sock --only node --node-id worker-1 --allow-read /datasets
  lcfs csi /mnt/team/kubernetes --check`,
		Args: cli.ExactArgs(1, "one DIR"), ValidArgsFunction: cli.CompleteDir,
		RunE: func(cmd *cobra.Command, args []string) error { return o.serve(cmd, args[0]) },
	}
	f := cmd.Flags()
	f.StringVar(&o.endpoint, "endpoint", "", "socket to listen at, as unix:///PATH; without it, $CSI_ENDPOINT")
	f.StringVar(&o.name, "name", "csi.lcfs", "name of the driver; its volumes belong to this name for ever")
	f.StringVar(&o.nodeID, "node-id", "", "name of this node; without it, the host name")
	f.StringVar(&o.only, "only", "", "serve only the requests of the 'controller', or of the 'node'")
	f.BoolVar(&o.awaitMount, "await-mount", false, "start even if DIR is in no mount yet; requests fail until it is")
	f.StringSliceVar(&o.allowed.Write, "allow", nil, "directories, such as /datasets, in which volumes may name existing ones")
	f.StringSliceVar(&o.allowed.Read, "allow-read", nil, "like --allow, but only for read-only volumes")
	f.StringVar(&o.groupPolicy, "group-policy", string(csi.Always),
		"when a volume's files go to a pod's fsGroup: OnRootMismatch, Always or Never")
	f.BoolVar(&o.check, "check", false, "serve nothing, but fail unless the mount around DIR can use its servers")
	return cmd
}

var driverName = regexp.MustCompile(`^[A-Za-z0-9]([A-Za-z0-9.-]{0,61}[A-Za-z0-9])?$`)

func (o *csiOptions) serve(cmd *cobra.Command, dir string) error {
	if o.check {
		return checkMount(cmd, dir)
	}
	socket, err := o.socketPath(cmd)
	if err != nil {
		return err
	}
	c, err := o.buildConfig(cmd, dir)
	if err != nil {
		return err
	}
	if err := csi.CheckDir(c.Dir); err != nil && !o.awaitMount {
		remedy := ""
		if errors.Is(err, daemon.ErrNotMounted) {
			remedy = "give a directory in a mount of lcfs; if the mount starts later, add --await-mount"
		}
		return cli.Fail("offer volumes in "+cli.Escape(c.Dir), err, remedy)
	}
	l, err := csi.Listen(socket)
	if errors.Is(err, csi.ErrServed) {
		return cli.Fail("listen at "+cli.Escape(socket), err, "stop that driver, or choose another --endpoint")
	} else if err != nil {
		return cli.Fail("listen at "+cli.Escape(socket), cli.InnermostError(err), "choose another --endpoint, in a directory that exists")
	}
	if c.Controller && !hasSysAdmin() {
		c.Log.Warn("without CAP_SYS_ADMIN, clones and snapshots lack the extended attributes trusted.*")
	}
	c.Log.Info("driver started", "name", c.Name, "dir", c.Dir, "socket", socket, "version", c.Version)
	return cli.Fail("serve at "+cli.Escape(socket), csi.Serve(cmd.Context(), l, c), "")
}

func checkMount(cmd *cobra.Command, dir string) error {
	if err := settings.MakeAbsolute(&dir); err != nil {
		return err
	}
	if err := csi.CheckHealth(dir); err != nil {
		return cli.Fail("check the mount around "+cli.Escape(dir), err, "")
	}
	cli.PrintSuccess(cmd, "The mount reaches its servers.")
	return nil
}

func hasSysAdmin() bool {
	var caps [2]unix.CapUserData
	err := unix.Capget(&unix.CapUserHeader{Version: unix.LINUX_CAPABILITY_VERSION_3}, &caps[0])
	return err == nil && caps[0].Effective&(1<<unix.CAP_SYS_ADMIN) != 0
}

// socketPath returns the path of the endpoint. CSI has no authentication, so the driver listens
// only at a file, which has permissions.
func (o *csiOptions) socketPath(cmd *cobra.Command) (string, error) {
	const longest = 107 // sun_path
	if o.endpoint == "" {
		o.endpoint = os.Getenv("CSI_ENDPOINT")
	}
	switch path := strings.TrimPrefix(strings.TrimSpace(o.endpoint), "unix:"); {
	case o.endpoint == "":
		return "", cli.UsageError(cmd, "expected --endpoint unix:///PATH (to install the driver, see docs/gateways/kubernetes.md)")
	case !filepath.IsAbs(path):
		return "", cli.UsageError(cmd, "--endpoint cannot be %q: want unix:///PATH, a socket with its full path", o.endpoint)
	case len(filepath.Clean(path)) > longest:
		return "", cli.UsageError(cmd, "the path of --endpoint has more than %d bytes", longest)
	default:
		return filepath.Clean(path), nil
	}
}

func (o *csiOptions) buildConfig(cmd *cobra.Command, dir string) (c csi.Config, err error) {
	const longestNodeID = 256
	only := strings.ToLower(o.only)
	switch {
	case only != "" && only != "controller" && only != "node":
		return c, cli.UsageError(cmd, "--only cannot be %q: want controller or node", o.only)
	case !driverName.MatchString(o.name):
		return c, cli.UsageError(cmd, "--name cannot be %q: want at most 63 letters, digits, dots and hyphens", o.name)
	case len(o.nodeID) > longestNodeID:
		return c, cli.UsageError(cmd, "--node-id has more than %d bytes", longestNodeID)
	}
	c = csi.Config{Dir: dir, Name: o.name, Version: cli.Version(), Controller: only != "node",
		ParseRules: parseVolumeRules, Log: process.NewLog(cmd)}
	if c.GroupPolicy, err = csi.ParseGroupPolicy(o.groupPolicy); err != nil {
		return c, cli.UsageError(cmd, "--group-policy cannot be %q: %v", o.groupPolicy, err)
	}
	if c.Allowed, err = o.allowed.Clean(); err != nil {
		return c, cli.UsageError(cmd, "--allow and --allow-read: %v", err)
	}
	if only != "controller" {
		if c.NodeID = o.nodeID; c.NodeID == "" {
			if c.NodeID, err = os.Hostname(); err != nil {
				return c, cli.Fail("read the host name", err, "give --node-id")
			}
		}
	}
	if c.Fault, err = process.ReadFaults(); err != nil {
		return c, err
	}
	return c, settings.MakeAbsolute(&c.Dir)
}

// parseVolumeRules reads the parameters of a StorageClass as options of 'lcfs project create'.
func parseVolumeRules(parameters map[string]string) (rules fs.ProjectChange, err error) {
	known := []string{"files", "replicas", "snapshots"}
	options := &cobra.Command{}
	ruleflags.DeclareForProject(options, &rules)
	for _, key := range slices.Sorted(maps.Keys(parameters)) {
		name := strings.ToLower(strings.TrimSpace(key))
		if !slices.Contains(known, name) {
			return rules, fmt.Errorf("there is no parameter %.40q; there are %s, fsGroupChangePolicy", key, strings.Join(known, ", "))
		}
		if err := options.Flags().Lookup(name).Value.Set(strings.TrimSpace(parameters[key])); err != nil {
			return rules, fmt.Errorf("the parameter %s cannot be %.40q: %w", name, parameters[key], err)
		}
	}
	return rules, nil
}
