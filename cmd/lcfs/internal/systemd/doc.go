// Package systemd gives mounts their place in a machine's boot and shutdown. A mount needs its
// servers, the network or the disk of its own cluster for as long as programs need the mount, and
// systemd knows none of that by itself. Units stop in the reverse of this order:
//
//	network mount   network, servers ─► process ─► mount unit ─► remote-fs.target ─► sessions
//	local mount     disks            ─► process ─► mount unit ─► local-fs.target  ─► all services
//
// A mount unit is a network mount if it has the option _netdev. A local mount must never be ordered
// after the network or a server: these start after local-fs.target, so the order would be a cycle.
//
// Mount.Scope orders the process, and Mount.DropIn orders the mount unit of a line in /etc/fstab,
// or a service that mounts. Start and Stop handle a server's service for 'lcfs cluster'.
//
// LoginMount handles a user's own unit. That unit needs no order: the user's manager belongs to the
// sessions.
//
// The package uses systemd's commands and files only, because no D-Bus runs early in the boot. It
// has no goroutines and no state.
package systemd
