package master

import (
	"lcfs/internal/synclog"
	"lcfs/master/internal/datadir"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

// syncLogRoom is the free space below which the sync log takes no entries. It is far more than
// their commits need.
const syncLogRoom = 1<<30 + lcfs.DiskSpare

// openSyncLog returns the sync log of a private master. Any other master gets nil, and refuses a
// directory whose log has yet to be replayed: no mount could do that.
func openSyncLog(c Config, dir *datadir.Dir) (*synclog.Log, error) {
	l, err := synclog.Open(synclog.Config{Disk: disk.Direct{}, Dir: dir.Path, Mark: dir.MarkSyncLog,
		IsMarked: dir.HadSyncLog, Log: c.logger()})
	switch {
	case err != nil || c.Private:
		return l, err
	case l.AwaitsReplay():
		return nil, l.RefuseUnreplayed("use the volume", lcfs.NotPermitted)
	}
	return nil, nil
}

// CheckSyncLog returns an error of Kind NotPermitted if a stopped master's directory has synced
// writes that only a mount with its own cluster can replay. It is for the commands of lcfs.
func CheckSyncLog(path string) error {
	dir, err := datadir.Open(path, "")
	if err != nil {
		return err
	}
	defer dir.Close()
	_, err = openSyncLog(Config{}, dir)
	return err
}

// allowsSyncLog is the guard of the sync log: the cluster is still that of one mount, and has room
// for later commits.
func (m *Master) allowsSyncLog() bool {
	l := m.leading.Load()
	if l == nil || l.capacity.IsAnyScarce() {
		return false
	}
	_, hasGrown := m.countServers()
	return !hasGrown && m.self.FreeBytes() >= syncLogRoom
}

// SyncLog returns the sync log of a private master, for a mount in this process; otherwise nil.
func (m *Master) SyncLog() *synclog.Log { return m.self.SyncLog }
