package complete

import (
	"cmp"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/settings"
	"lcfs/cmd/lcfs/internal/target"
	"lcfs/internal/status"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// fetchCluster returns the status of the cluster that cmd would ask, or an empty one.
func fetchCluster(cmd *cobra.Command) (s status.Cluster) {
	if a, err := target.MasterOfFlags(cmd, ""); err == nil {
		s, _ = a.FetchCluster(cmd.Context())
	}
	return s
}

// mapServersToHosts returns the machine of each server that is still in the cluster.
func mapServersToHosts(s status.Cluster) map[string]string {
	hosts := map[string]string{}
	for _, m := range s.Masters {
		hosts[string(m.ID)] = m.Host
	}
	for _, c := range s.Chunkservers {
		if c.State != "left" {
			hosts[string(c.ID)] = c.Host
		}
	}
	return hosts
}

func listServers(cmd *cobra.Command, _ []string) []string {
	return slices.Collect(maps.Keys(mapServersToHosts(fetchCluster(cmd))))
}

func listMachines(cmd *cobra.Command, _ []string) []string {
	return slices.Collect(maps.Values(mapServersToHosts(fetchCluster(cmd))))
}

func listServersAndClients(cmd *cobra.Command, _ []string) []string {
	s := fetchCluster(cmd)
	names := slices.Collect(maps.Keys(mapServersToHosts(s)))
	for _, mount := range s.Mounts {
		names = append(names, mount.Client)
	}
	return names
}

func listJoinedVolumes(cmd *cobra.Command, _ []string) []string {
	dir, _ := cmd.Flags().GetString("state-dir")
	return settings.ListVolumes(cmp.Or(dir, os.Getenv("LCFS_STATE_DIR"), settings.DefaultStateDir()))
}

func listClusterVolumes(cmd *cobra.Command, _ []string) (names []string) {
	for _, v := range fetchCluster(cmd).Volumes {
		names = append(names, v.Name)
	}
	return names
}

func listLabels(cmd *cobra.Command, _ []string) (labels []string) {
	point, _ := cmd.Flags().GetString("mount")
	p, q, err := (&target.Volume{Point: point, Name: settings.VolumeOf(cmd)}).FindProcess(cmd.Context())
	if err != nil {
		return nil
	}
	p.OnSlow = nil
	slots, _ := p.ListKeys(cmd.Context(), q)
	for _, s := range slots {
		labels = append(labels, s.Label)
		if person := keys.PersonOf(s.Label); person != "" && cmd.Name() != "rename" && !slices.Contains(labels, person) {
			labels = append(labels, person)
		}
	}
	return labels
}

func listSnapshots(cmd *cobra.Command, _ []string) []string { return listSnapshotsAt(cmd, "") }

// listMoments lists the snapshots for a command that works on a path or on the working directory.
func listMoments(cmd *cobra.Command, args []string) []string {
	mount, _, _ := daemon.MountOf(append(slices.Clone(args), ".")[0])
	return append(listSnapshotsAt(cmd, mount), "latest")
}

func listSnapshotsAt(cmd *cobra.Command, mount string) (names []string) {
	if a, err := target.MasterOfFlags(cmd, mount); err == nil {
		names, _ = a.ListSnapshotNames(cmd.Context())
	}
	return slices.DeleteFunc(names, func(name string) bool { return strings.HasPrefix(name, lcfs.RecentPrefix) })
}

func listMountPoints(*cobra.Command, []string) []string {
	return slices.Collect(maps.Keys(daemon.Points()))
}
