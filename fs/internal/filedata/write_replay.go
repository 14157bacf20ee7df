package filedata

import (
	"lcfs/fs/internal/logrecord"
	"lcfs/pkg/lcfs"
)

// ReplaySyncLog makes the bytes dirty that an earlier mount has left in the sync log, and returns
// the number of their files. Call it before any other use of d. The first checkpoint commits the
// bytes, and skips files that are gone. Kind Corrupt if the log is damaged.
func (d *Data) ReplaySyncLog() (files int, err error) {
	entries, isDamaged, err := d.readSyncLog()
	if err == nil && isDamaged {
		err = d.cfg.SyncLog.Log.CheckDamage()
	}
	if err != nil {
		return 0, err
	}
	for _, e := range entries {
		d.replayEntry(e)
	}
	d.markLogged(entries, lcfs.Range{})
	return int(d.checkpoints.files.Load()), nil
}

// replayEntry is like Write, but waits for no memory and starts no job.
func (d *Data) replayEntry(e logrecord.Entry) {
	f := d.pinFile(e.Ino, true)
	defer d.unpin(f)
	f.mu.Lock()
	defer f.mu.Unlock()
	class := lcfs.StorageClass{Replicas: e.Replicas} // the log lacks NoSnapshots, which costs only space
	f.recordWriteForTakeover(e.FID, e.Mtime, Rules{Class: class, Compress: e.Compress})
	for _, r := range e.Runs {
		d.mem.add(f.party, f.write(r.Off, r.Bytes))
	}
}

// inheritSyncLog finds the files that the previous process has logged. It replays nothing, because
// the inherited and the committed bytes are at least as new. So damage loses nothing either.
func (d *Data) inheritSyncLog() error {
	entries, _, err := d.readSyncLog()
	d.markLogged(entries, everything)
	return err
}

// readSyncLog returns the entries that count, oldest first, without those of damaged records.
func (d *Data) readSyncLog() (entries []logrecord.Entry, isDamaged bool, err error) {
	s := d.cfg.SyncLog
	if s == nil {
		return nil, false, nil
	}
	records, isDamaged, err := s.Log.ReadRecords()
	if err != nil {
		return nil, false, err
	}
	sealer := logrecord.Sealer{Keys: s.Keys}
	for _, r := range records {
		some, err := sealer.Open(r.Number, r.Sealed)
		if lcfs.KindOf(err) == lcfs.Corrupt {
			isDamaged = true
		} else if err != nil {
			return nil, false, err
		}
		entries = append(entries, some...)
	}
	return entries, isDamaged, nil
}

// markLogged records that the files of an earlier process's entries are logged, apart from a
// range. They get no entry before the first checkpoint, which ends all old records.
func (d *Data) markLogged(entries []logrecord.Entry, unlogged lcfs.Range) {
	for _, e := range entries {
		f := d.pinFile(e.Ino, true)
		f.mu.Lock()
		f.setLogState(logState{last: 1, size: maxEntry + 1})
		if unlogged.Len > 0 {
			f.logged.unlogged.Put(unlogged, noValue{})
		}
		f.mu.Unlock()
		d.unpin(f)
	}
}
