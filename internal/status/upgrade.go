package status

import (
	"slices"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/version"
)

// Build says which lcfs a server or mount runs. The process reports its version itself, and the
// masters cannot check it.
type Build struct {
	// Version is "" if unknown, and version.Unreported for a process that reports none. A process
	// that is gone keeps its last version until another master leads.
	Version string `json:"version"`
	// NeedsRestart marks a running process that is older than Upgrade.Version.
	NeedsRestart bool `json:"needs_restart"`
}

// ShortVersion returns the version for a table.
func (b Build) ShortVersion() string { return version.Shorten(b.Version) }

// Upgrade lists the restarts that remain of an upgrade. It has no effect on the health.
type Upgrade struct {
	Version  string    `json:"version"` // the newest
	Source   string    `json:"source"`  // has that version: "master-2 on b", or "this command"
	Restarts []Restart `json:"restarts"`
}

// CountProcesses returns the number of servers and mounts that need a restart. u may be nil.
func (u *Upgrade) CountProcesses() (n int) {
	if u != nil {
		for _, r := range u.Restarts {
			n += len(r.Names)
		}
	}
	return n
}

// Restart is one command on one machine. The new version has to be installed there first.
type Restart struct {
	Host    string   `json:"host"`  // "": unknown
	Names   []string `json:"names"` // of servers, or mount points
	Command string   `json:"command"`
}

// Installation is the lcfs on the machine that asks for the status. The zero value means unknown.
type Installation struct {
	Host, Version string
	// Command is set if the servers run inside a mount of this machine. It upgrades that mount.
	Command string
}

// process is a server or mount that runs.
type process struct {
	*Build
	name, host string
	unit       string // of systemd; "" for a mount
}

// PlanUpgrade sets Upgrade and all NeedsRestart. The goal is the newest version on a machine with
// servers. A newer laptop is no reason to restart a server, so the version of a mount never counts,
// and that of an installation without servers counts only for its own mounts.
func (c *Cluster) PlanUpgrade(here Installation) {
	all := c.listRunning()
	isHere := func(p process) bool { return here.Command != "" || p.host != "" && p.host == here.Host }
	installed, goal := Upgrade{Version: here.Version, Source: "this command"}, Upgrade{Version: version.Unreported}
	for _, p := range all {
		if p.unit != "" && isBetterGoal(p.Version, goal.Version) {
			goal = Upgrade{Version: p.Version, Source: nameWithHost(lcfs.ServerID(p.name), p.host)}
		}
	}
	if isBetterGoal(here.Version, goal.Version) &&
		slices.ContainsFunc(all, func(p process) bool { return p.unit != "" && isHere(p) }) {
		goal = installed
	}
	c.Upgrade = nil
	for _, p := range all {
		behind := version.IsOlder(p.Version, goal.Version)
		p.NeedsRestart = behind || isHere(p) && version.IsOlder(p.Version, here.Version)
		if behind {
			c.Upgrade = &goal
		} else if p.NeedsRestart && c.Upgrade == nil {
			c.Upgrade = &installed
		}
	}
	if c.Upgrade != nil {
		due := slices.DeleteFunc(all, func(p process) bool { return !p.NeedsRestart })
		c.Upgrade.Restarts = groupRestarts(due, here)
	}
}

// isBetterGoal reports whether v is newer than goal. Of two versions without an order, it prefers
// the one that tells more, so that a build without git hides no difference between other builds.
func isBetterGoal(v, goal string) bool {
	if v == goal || version.IsOlder(v, goal) {
		return false
	}
	p, g := version.Parse(v), version.Parse(goal)
	return version.IsOlder(goal, v) || p.Release != "" && g.Release == "" || p.Commit != "" && g.Commit == ""
}

// listRunning returns the processes in the order of an upgrade. The masters follow the others,
// since they cannot go back to an older version. The leader is last, which saves elections.
func (c *Cluster) listRunning() (all []process) {
	for i := range c.Chunkservers {
		if s := &c.Chunkservers[i]; s.State == Alive || s.State == Draining {
			all = append(all, process{&s.Build, string(s.ID), s.Host, "lcfs-chunkserver"})
		}
	}
	for i := range c.Mounts {
		if m := &c.Mounts[i]; m.State != "lost" {
			all = append(all, process{&m.Build, m.MountPoint, CleanHost(m.Host), ""})
		}
	}
	for _, leads := range []bool{false, true} {
		for i := range c.Masters {
			if m := &c.Masters[i]; m.Leader == leads && m.MayRun() {
				all = append(all, process{&m.Build, string(m.ID), m.Host, "lcfs-master"})
			}
		}
	}
	return all
}

// groupRestarts lists each command once for each machine. People paste these commands, so no text
// of a peer is part of one.
func groupRestarts(due []process, here Installation) (all []Restart) {
	index := map[[2]string]int{}
	for _, p := range due {
		command := "lcfs mount --replace --all"
		if here.Command != "" {
			command, p.host = here.Command, here.Host
		} else if p.unit != "" {
			command = "systemctl restart " + p.unit
		}
		key := [2]string{p.host, command}
		if _, listed := index[key]; !listed || p.host == "" {
			index[key] = len(all)
			all = append(all, Restart{Host: p.host, Command: command})
		}
		r := &all[index[key]]
		r.Names = append(r.Names, p.name)
	}
	return all
}
