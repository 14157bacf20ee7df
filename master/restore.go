package master

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"lcfs/master/internal/access"
	"lcfs/master/internal/admin"
	"lcfs/master/internal/consensus"
	"lcfs/master/internal/datadir"
	"lcfs/master/internal/secrets"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
)

// Restore creates a master in an empty directory from a backup, for a cluster that has lost all its
// masters. owner holds the volume's root key. The cluster keeps its id and its authority, so
// chunkservers and clients accept the new master.
//
// Kinds: Exist if the directory is not empty; Unauthenticated if the backup is not for owner;
// NotPermitted without the root key; Corrupt, VersionMismatch.
func Restore(c Config, owner *keys.Identity, backup io.Reader) (err error) {
	if err := c.Validate(); err != nil {
		return err
	}
	if c.ID == "" {
		return lcfs.Errorf("restore master", lcfs.Invalid, "no id")
	}
	key, snapshot, err := admin.OpenBackup(owner, backup)
	if err != nil {
		return err
	}
	d, err := datadir.Create(c.Dir)
	if err != nil {
		return err
	}
	defer d.Close()
	defer func() {
		if err != nil { // leftovers would block a second attempt
			err = errors.Join(err, os.RemoveAll(d.File(datadir.LogDir)), os.RemoveAll(d.File(datadir.StateFile)),
				os.RemoveAll(d.File(datadir.StateFile+".new")))
		}
	}()
	cluster, id, err := c.restoreFromSnapshot(owner, snapshot)
	if err != nil {
		return err
	}
	s, err := secrets.Open(key, cluster.Secrets)
	if err != nil {
		return err
	}
	identity, err := s.CA.WithLife(c.CertificateLife).NewIdentity(lcfs.RoleMaster, string(id), time.Now())
	if err != nil {
		return err
	}
	return d.Finish(identity, key, nil)
}

// restoreFromSnapshot creates the state and the log from a snapshot. It begins a new incarnation
// and marks the other masters as left. If c.ID is the name of a server that has left, the master
// gets another name.
func (c Config) restoreFromSnapshot(owner *keys.Identity,
	snapshot io.Reader) (cluster state.Cluster, id lcfs.ServerID, err error) {
	m, err := state.Open(state.Config{Dir: c.Dir, Log: c.logger(), Fault: c.Fault})
	if err != nil {
		return cluster, "", err
	}
	defer func() {
		if e := m.Close(); err == nil {
			err = e
		}
	}()
	if err := m.Restore(snapshot); err != nil {
		return cluster, "", err
	}
	var ring state.Keyring
	var servers []state.Server
	m.View(func(v *state.View) {
		cluster, _ = v.Cluster()
		ring, _ = v.Keyring()
		servers = v.Servers()
		if s, _ := v.Server(c.ID); s.State == state.ServerLeft {
			c.ID = lcfs.ServerID(access.FreeName(v, lcfs.RoleMaster))
		}
	})
	k, err := keys.ParseKeyring(ring.Data)
	if err != nil {
		return cluster, "", err
	}
	next, err := k.RestoredAfter(c.Keyring, owner)
	if err != nil {
		return cluster, "", err
	}
	// The term must exceed those of any earlier restore from the same backup.
	began := uint64(time.Now().Unix())
	commands := []state.Command{&state.BeginIncarnation{Incarnation: cluster.Incarnation + 1, Term: began,
		Keyring: state.Keyring{Serial: next.Serial(), Data: next.Bytes()}}}
	for _, s := range servers {
		if s.Role == lcfs.RoleMaster && s.ID != c.ID && s.State != state.ServerLeft {
			s.State = state.ServerLeft
			commands = append(commands, &state.PutServer{Server: s})
		}
	}
	for _, cmd := range commands {
		entry, err := state.Encode(time.Now().UnixNano(), cmd)
		if err != nil {
			return cluster, "", err
		}
		results := m.Apply([]consensus.Entry{{Index: m.AppliedIndex() + 1, Data: entry}})
		if err := results[0].(*state.Result).Err(); err != nil {
			return cluster, "", err
		}
	}
	now, err := m.Snapshot()
	if err != nil {
		return cluster, "", err
	}
	defer now.Release()
	return cluster, c.ID, consensus.Seed(consensus.Config{ID: c.ID, Dir: filepath.Join(c.Dir, datadir.LogDir),
		Log: c.logger(), Fault: c.Fault}, m.AppliedIndex(), began, now.Stream)
}
