package master

import (
	"cmp"
	"io"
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
func Restore(c Config, owner *keys.Identity, backup io.Reader) error {
	key, snapshot, err := admin.OpenBackup(owner, backup)
	if err != nil {
		return err
	}
	r := restoration{Config: c, key: key}
	r.fill = func(m *state.Machine) error {
		if err := m.Restore(snapshot); err != nil {
			return err
		}
		m.View(r.reportLastRecord)
		r.backupIndex = m.AppliedIndex()
		if _, err := r.beginIncarnation(m, owner); err != nil {
			return err
		}
		return r.replaceMasters(m)
	}
	return r.run()
}

// restoration makes the directory of a first master whose state does not start empty.
type restoration struct {
	Config
	key      secrets.Key
	fill     func(*state.Machine) error
	prepared func() error // called before the last step; may be nil
	term     uint64       // set by beginIncarnation

	backupIndex uint64 // the last entry of the old masters' log that the state has; 0: unknown
}

const restoring = "restore master"

func (r *restoration) run() error {
	if err := r.Validate(); err != nil {
		return err
	}
	if r.ID == "" {
		return lcfs.Errorf(restoring, lcfs.Invalid, "no id")
	}
	return datadir.Restore(r.Dir, func(d *datadir.Dir) error {
		cluster, err := r.writeStateAndLog()
		if err != nil {
			return err
		}
		s, err := secrets.Open(r.key, cluster.Secrets)
		if err != nil {
			return err
		}
		identity, err := s.CA.WithLife(r.CertificateLife).NewIdentity(lcfs.RoleMaster, string(r.ID), time.Now())
		if err == nil && r.prepared != nil {
			err = r.prepared()
		}
		if err != nil {
			return err
		}
		return d.Finish(identity, r.key, nil)
	})
}

func (r *restoration) writeStateAndLog() (cluster state.Cluster, err error) {
	m, err := state.Open(state.Config{Dir: r.Dir, Log: r.logger(), Fault: r.Fault})
	if err != nil {
		return cluster, err
	}
	defer func() {
		if p := recover(); p != nil { // the state trusts its rows, but these came from outside
			err = lcfs.Errorf(restoring, lcfs.Corrupt, "the rows contradict one another: %v", p)
		}
		err = cmp.Or(err, m.Close())
	}()
	if err := r.fill(m); err != nil {
		return cluster, err
	}
	m.View(func(v *state.View) { cluster, _ = v.Cluster() })
	m.View(r.reportVolumes)
	now, err := m.Snapshot()
	if err != nil {
		return cluster, err
	}
	defer now.Release()
	return cluster, consensus.Seed(consensus.Config{ID: r.ID, Dir: filepath.Join(r.Dir, datadir.LogDir),
		Log: r.logger(), Fault: r.Fault}, m.AppliedIndex(), r.term, now.Stream)
}

func (r *restoration) reportVolumes(v *state.View) {
	for _, volume := range v.Volumes() {
		if r.OnVolume != nil && !volume.Destroyed {
			_, hasKeyring := v.In(volume.Number).Keyring()
			r.OnVolume(volume.Name, hasKeyring)
		}
	}
}

func (r *restoration) reportLastRecord(v *state.View) {
	var last int64
	for _, e := range v.Events(max(v.LastEvent(), 1)-1, 1) {
		last = e.At
	}
	for _, s := range v.Samples(time.Unix(0, last)) {
		last = s.At
	}
	if last > 0 && r.OnLastRecord != nil {
		r.OnLastRecord(time.Unix(0, last))
	}
}

// beginIncarnation begins a new incarnation, and a new generation of the keyring. It returns the
// cluster as it was before.
func (r *restoration) beginIncarnation(m *state.Machine, owner *keys.Identity) (old state.Cluster, err error) {
	var ring state.Keyring
	var version state.ClusterVersion
	m.View(func(v *state.View) {
		old, _ = v.Cluster()
		ring, _ = v.Keyring()
		version = v.ClusterVersion()
	})
	if version > state.NewestVersion {
		return old, lcfs.Errorf(restoring, lcfs.VersionMismatch, "the cluster had version %d, this lcfs knows %d",
			version, state.NewestVersion)
	}
	if m.View(func(v *state.View) { err = v.CheckProjects() }); err != nil {
		return old, err
	}
	k, err := keys.ParseKeyring(ring.Data)
	if err == nil { // the root key must sign no slot that a forger has added
		err = k.Verify(cmp.Or(owner.Volume, k.VID()), 0, 0)
	}
	if err != nil {
		return old, lcfs.E(restoring, lcfs.Corrupt, err)
	}
	if r.KeyringOf != nil {
		r.Keyring = r.KeyringOf(old.CID)
	}
	next, err := k.RestoredAfter(r.Keyring, owner)
	if err != nil {
		return old, err
	}
	if next.HasUsedCompression() && r.OnCompressionOff != nil {
		r.OnCompressionOff()
	}
	// The term must exceed those of any earlier restore from the same backup.
	r.term = uint64(time.Now().Unix())
	return old, applyWithoutLog(m, &state.BeginIncarnation{Incarnation: old.Incarnation + 1, Term: r.term,
		Keyring: state.Keyring{Serial: next.Serial(), Data: next.Bytes()}})
}

// replaceMasters marks the other masters as left, and records the restore. If r.ID is the name of a
// server that has left, or of a chunkserver, this master gets another name.
func (r *restoration) replaceMasters(m *state.Machine) error {
	var servers []state.Server
	var lineage state.Lineage
	m.View(func(v *state.View) {
		servers, lineage = v.Servers(), v.Lineage()
		s, isTaken := v.Server(r.ID)
		if isTaken && (s.State == state.ServerLeft || s.Role != lcfs.RoleMaster) {
			r.ID = lcfs.ServerID(access.FreeName(v, lcfs.RoleMaster))
		}
	})
	commands := []state.Command{lineage.RecordRestore(time.Now())}
	if r.backupIndex != 0 {
		commands = append(commands, lineage.RecordBackup(r.backupIndex))
	}
	for _, s := range servers {
		if s.Role == lcfs.RoleMaster && s.ID != r.ID && s.State != state.ServerLeft {
			s.State = state.ServerLeft
			commands = append(commands, &state.PutServer{Server: s}, state.RecordReplaced(s.ID))
		}
	}
	for _, cmd := range commands {
		if err := applyWithoutLog(m, cmd); err != nil {
			return err
		}
	}
	return nil
}

// applyWithoutLog applies a command that every sound state accepts.
func applyWithoutLog(m *state.Machine, cmd state.Command) error {
	entry, err := state.Encode(time.Now().UnixNano(), cmd)
	if err == nil {
		err = m.Apply([]consensus.Entry{{Index: m.AppliedIndex() + 1, Data: entry}})[0].(*state.Result).Err()
	}
	if err != nil {
		return lcfs.E(restoring, lcfs.Corrupt, err)
	}
	return nil
}
