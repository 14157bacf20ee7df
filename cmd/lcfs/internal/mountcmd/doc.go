// Package mountcmd has the commands mount and umount, and the programs that mount(8) and systemd
// call under other names.
//
// A mount passes these files in order:
//
//	the typed command  command.go, check.go, background.go
//	the holder         command.go, holder.go
//	the worker         command.go, holder.go, worker.go, then package daemon
//
// The checks run once, and their result is a mountSettings, the only input of a worker. The typed
// command writes it to the standard input of the first worker. With -f the typed command is the
// holder, which stays small, so the first worker checks. A successor reads the settings that the
// first worker has left with the holder. If another process runs the cluster in the data directory,
// attach.go asks that process to mount instead. For an offsite copy, the checks end with a restore
// into a temporary data directory (offsite.go).
//
// A person's join mounts through the user's unit, which each login starts again (login.go). The
// worker closes a person's bare mount point before it asks a server, so no file lands there while
// the unit waits for the network. It moves aside files that have got there anyway (owners.go).
//
// A mount creates no volume where the user probably means an existing one (check_new.go):
//
//   - Each mount of a local volume records, beside the key, on which filesystem the data directory
//     lies. If an empty data directory has such a record and lies elsewhere now, its disk is away.
//     On the same filesystem the user has deleted the volume, and the mount only warns. It also
//     only warns without a record: after a release that kept none, or if the key's disk was full.
//   - Without --data-dir, a user who has joined a cluster gets no new volume. Neither does root, if
//     a user at hand has joined. Root only looks for names in that user's default state directory,
//     and never uses the key.
//   - The user's unit creates no volume at all.
//
// These checks never apply to a directory with data, so they lock nobody out of a volume.
//
// Holders of earlier releases start this program as a worker, and the reverse. So the hidden flags
// stay, the holder's command line gains no flag, and the JSON of mountSettings only gains fields.
package mountcmd
