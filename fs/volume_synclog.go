package fs

import (
	"context"
	"errors"

	"lcfs/fs/internal/filedata"
	"lcfs/fs/internal/logrecord"
	"lcfs/fs/internal/ops"
	"lcfs/pkg/lcfs"
)

// claimSyncLog makes v the owner of Config.SyncLog, unless another mount is. Call it before the
// session says hello.
func (v *Volume) claimSyncLog() {
	if l := v.cfg.SyncLog; l != nil && l.Claim() {
		v.syncLog = l
	}
}

// releaseSyncLog ends the claim, when the parts and the session have ended.
func (v *Volume) releaseSyncLog() {
	if v.syncLog != nil {
		v.releasing.Do(v.syncLog.Release)
	}
}

// describeSyncLog returns the sync log for package filedata, or nil if v does not own one.
func (v *Volume) describeSyncLog() *filedata.SyncLog {
	if v.syncLog == nil {
		return nil
	}
	c := v.chunks
	return &filedata.SyncLog{Log: v.syncLog, FlushNames: v.db.FlushJournal,
		IsGone: func(ctx context.Context, ino lcfs.Ino) bool { return ops.IsGone(ctx, v.db, ino) },
		Keys: logrecord.Keys{VID: [16]byte(c.vid[:16]), Suite: c.suite, Find: c.ring.Keys,
			Epoch: func() uint32 { return c.ring.Write(0) }}}
}

// replayAndStart is start, with the synced writes that a crash has left in the sync log. On a full
// disk these wait in memory and in the log, so that programs can make room.
func (v *Volume) replayAndStart(ctx context.Context) error {
	files, err := v.data.ReplaySyncLog()
	if err != nil {
		return err
	}
	if files > 0 && v.cfg.ReadOnly {
		return v.syncLog.RefuseUnreplayed("open volume with a key that only reads", lcfs.NotPermitted)
	}
	if err := v.start(ctx); err != nil || files == 0 {
		return err
	}
	err = v.data.Checkpoint(ctx)
	if filedata.LacksRoom(err) {
		v.cfg.Log.Warn("synced writes from before the crash wait in the sync log for room", "files", files)
		return nil
	}
	if err != nil {
		return lcfs.E("replay the sync log", lcfs.KindOf(err), err)
	}
	v.cfg.Log.Info("synced writes from before the crash are replayed", "files", files)
	return nil
}

// replayForReader replays the sync log in a session of its own, if cfg may not write.
func replayForReader(ctx context.Context, cfg Config) error {
	if !cfg.ReadOnly || !cfg.SyncLog.AwaitsReplay() {
		return nil
	}
	cfg.ReadOnly, cfg.Subdir, cfg.UnsentDir = false, "", ""
	cfg.Holder, cfg.Metrics, cfg.Cache = nil, nil, CacheConfig{}
	v, err := Open(ctx, cfg)
	if err != nil {
		return err
	}
	if err := v.data.Checkpoint(ctx); err != nil {
		return errors.Join(lcfs.Errorf("replay the sync log", lcfs.KindOf(err), "the last mount has crashed: %v", err).
			WithRemedy("mount the volume for writing, and make room"), v.shutDown(ctx))
	}
	return v.Close(ctx)
}
