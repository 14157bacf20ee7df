package master

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"os"
	"time"

	"google.golang.org/grpc"

	"lcfs/master/internal/consensus"
	"lcfs/master/internal/secrets"
	"lcfs/master/internal/state"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// A backup is an age file (keys.EncryptBackup) of backupMagic, a version byte, the masters' key
// and the state's snapshot.
const (
	backupMagic   = "LCFSBKUP"
	backupVersion = 1
	backupPart    = 256 << 10 // bytes of a message
)

type partSender struct {
	grpc.ServerStreamingServer[wire.BackupPart]
}

func (s partSender) Write(p []byte) (int, error) { return len(p), s.Send(&wire.BackupPart{Data: p}) }

// Backup streams what this master knows.
func (a admin) Backup(_ *wire.BackupRequest, stream grpc.ServerStreamingServer[wire.BackupPart]) error {
	if err := a.allowed(stream.Context(), false); err != nil {
		return wire.ToStatus(err)
	}
	out := bufio.NewWriterSize(partSender{stream}, backupPart)
	err := a.m.backup(out)
	if err == nil {
		err = out.Flush()
	}
	return wire.ToStatus(err)
}

func (m *Master) backup(w io.Writer) error {
	err := writeBackup(m, w)
	if err == nil {
		m.backedUp.Store(time.Now().Unix())
	}
	return err
}

func writeBackup(m *Master, w io.Writer) error {
	const op = "back up"
	var ring state.Keyring
	var formatted bool
	m.state.View(func(v *state.View) { ring, formatted = v.Keyring() })
	if !formatted {
		return lcfs.Errorf(op, lcfs.NotFound, "there is no volume yet; the first mount makes it")
	}
	k, err := keys.ParseKeyring(ring.Data)
	if err != nil {
		return err
	}
	out, err := k.EncryptBackup(w)
	if err != nil {
		return err
	}
	snapshot, err := m.state.Snapshot()
	if err != nil {
		return err
	}
	defer snapshot.Release()
	if _, err := out.Write(append(append([]byte(backupMagic), backupVersion), m.dir.key[:]...)); err != nil {
		return lcfs.E(op, lcfs.KindOf(err), err)
	}
	if err := snapshot.Stream(out); err != nil {
		return err
	}
	if err := out.Close(); err != nil {
		return lcfs.E(op, lcfs.KindOf(err), err)
	}
	return nil
}

// Restore makes the first master of a cluster that has lost its masters, in an empty directory,
// from a backup. owner holds the volume's root key. The cluster keeps its id and its CA, so that
// chunkservers and clients find it again where it was. Kinds: Exist if the directory is not
// empty, Unauthenticated if the backup is not for owner, NotPermitted without the root key,
// Corrupt, VersionMismatch.
func Restore(c Config, owner *keys.Identity, backup io.Reader) (err error) {
	const op = "restore master"
	if err := c.Validate(); err != nil {
		return err
	}
	if c.ID == "" {
		return lcfs.Errorf(op, lcfs.Invalid, "no id")
	}
	plain, err := keys.DecryptBackup(owner, backup)
	if err != nil {
		return err
	}
	var key secrets.Key
	head := make([]byte, len(backupMagic)+1+len(key))
	if _, err := io.ReadFull(plain, head); err != nil || !bytes.HasPrefix(head, []byte(backupMagic)) {
		return lcfs.Errorf(op, lcfs.Corrupt, "this is no backup of masters")
	}
	if v := head[len(backupMagic)]; v != backupVersion {
		return lcfs.Errorf(op, lcfs.VersionMismatch, "the backup has format %d, this lcfs knows %d", v, backupVersion)
	}
	copy(key[:], head[len(backupMagic)+1:])
	d, err := newDir(c.Dir)
	if err != nil {
		return err
	}
	defer d.close()
	defer func() {
		if err != nil { // what is left would keep a second attempt out
			err = errors.Join(err, os.RemoveAll(d.file(logDir)), os.RemoveAll(d.file(stateFile)),
				os.RemoveAll(d.file(stateFile+".new")))
		}
	}()
	cluster, id, err := c.refill(owner, plain)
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
	return d.finish(identity, key, nil)
}

// refill makes state and log from a snapshot, and has the state forget what cannot be as it was.
// The master gets another name than c's if that was one's that left.
func (c Config) refill(owner *keys.Identity, snapshot io.Reader) (cluster state.Cluster, id lcfs.ServerID, err error) {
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
			c.ID = lcfs.ServerID(freeName(v, lcfs.RoleMaster))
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
	// above the terms of a cluster that was restored from the same backup before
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
		results := m.Apply([]consensus.Entry{{Index: m.Applied() + 1, Data: entry}})
		if err := results[0].(*state.Result).Err(); err != nil {
			return cluster, "", err
		}
	}
	now, err := m.Snapshot()
	if err != nil {
		return cluster, "", err
	}
	defer now.Release()
	return cluster, c.ID, consensus.Seed(consensus.Config{ID: c.ID, Dir: (&dataDir{path: c.Dir}).file(logDir),
		Log: c.logger(), Fault: c.Fault},
		m.Applied(), began, now.Stream)
}
