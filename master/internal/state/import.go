package state

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"io"
	"math"
	"math/bits"
	"path/filepath"
	"slices"
	"time"

	"lcfs/master/internal/state/boltstore"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

// maxImportedKey is the longest key that the store takes.
const maxImportedKey = 1 << 15

// Import replaces the state with the rows of an offsite copy. They are encoded as in a raft
// snapshot, without an end mark. Import checks each row by itself; rows that contradict one another
// can make later calls panic. Kinds: Corrupt, VersionMismatch, and those of r and of the disk.
func (m *Machine) Import(r io.Reader) error {
	b, err := boltstore.NewBuilder(filepath.Join(m.cfg.Dir, fileName+newSuffix))
	if err != nil {
		return err
	}
	if err := readImportedRows(bufio.NewReaderSize(r, 256<<10), b.Put); err != nil {
		b.Abandon()
		return err
	}
	if err := b.Finish(); err != nil {
		return err
	}
	m.writing.Lock()
	defer m.writing.Unlock()
	return m.swapInRestoredStore(b)
}

// readImportedRows calls put for each row. put must not keep its arguments. The rows of a later
// format can look malformed, and some come before the totals, which name the format. So a malformed
// row ends the calls, but not the reading.
func readImportedRows(r *bufio.Reader, put func(key, val []byte) error) error {
	const op = "read rows"
	var row, last []byte
	var malformed error
	read := func(n int) error {
		row = slices.Grow(row[:0], n)[:n]
		_, err := io.ReadFull(r, row)
		if err == io.EOF || err == io.ErrUnexpectedEOF {
			return lcfs.Errorf(op, lcfs.Corrupt, "the last row is cut off")
		}
		return err
	}
	for {
		if _, err := r.Peek(1); err == io.EOF {
			return malformed
		} else if err != nil {
			return err
		}
		if err := read(6); err != nil {
			return err
		}
		klen, vlen := int(be.Uint16(row)), be.Uint32(row[2:])
		if klen == 0 || klen > maxImportedKey || vlen == 0 || vlen > boltstore.MaxValue {
			return lcfs.Errorf(op, lcfs.Corrupt, "a row has a key of %d bytes and a value of %d", klen, vlen)
		}
		if err := read(klen + int(vlen)); err != nil {
			return err
		}
		key, val := row[:klen], row[klen:]
		if bytes.Compare(key, last) <= 0 {
			return lcfs.Errorf(op, lcfs.Corrupt, "rows are out of order")
		}
		last = append(last[:0], key...)
		switch err := checkImportedRow(key, val); {
		case errors.Is(err, lcfs.VersionMismatch):
			return err
		case malformed != nil:
		case err != nil:
			malformed = lcfs.Errorf(op, lcfs.Corrupt, "a row of the table %q is malformed", key[0])
		default:
			if err := put(key, val); err != nil {
				return err
			}
		}
	}
}

// checkImportedRow refuses a value at which mustParse would panic.
func checkImportedRow(key, val []byte) error {
	if prefix := len(oldRowKey(0, nil)); table(key[0]) == tOldRow && len(key) > prefix && !isAbsentRow(val) {
		key = key[prefix:]
	}
	if table(key[0]) == tEdits && len(key) < len(EditSubject{}.key(0, 0)) {
		return lcfs.Errorf("read row", lcfs.Corrupt, "the key is too short")
	}
	if check := valueChecks[key[0]]; check != nil {
		return check(val)
	}
	return nil
}

func checkWith[T any](parse func([]byte) (T, error)) func([]byte) error {
	return func(val []byte) error {
		_, err := parse(val)
		return err
	}
}

// valueChecks has the tables whose values are records.
var valueChecks = [256]func([]byte) error{
	meta.Inodes:     checkWith(meta.ParseInode),
	meta.Dentries:   checkWith(meta.ParseDentry),
	meta.Extents:    checkWith(meta.ParseExtent),
	meta.Windows:    checkWith(meta.ParseWindow),
	meta.Xattrs:     checkWith(meta.ParseXattr),
	tTotals:         checkWith(parseTotals),
	tCluster:        checkWith(parseRecord[Cluster]),
	tOrphan:         checkWith(parseRecord[Orphan]),
	tKeyring:        checkWith(parseRecord[Keyring]),
	tChunk:          checkWith(parseRecord[Chunk]),
	tErase:          checkWith(parseRecord[EraseOrder]),
	tServer:         checkWith(parseRecord[Server]),
	tTransition:     checkWith(parseRecord[ServerTransition]),
	tSession:        checkWith(parseRecord[Session]),
	tEnded:          checkWith(parseRecord[number]),
	tSleep:          checkWith(parseRecord[PutSleepNote]),
	tLastMount:      checkWith(parseRecord[LastMount]),
	tFurtherMount:   checkWith(parseRecord[LastMount]),
	tVolume:         checkWith(parseRecord[Volume]),
	tRange:          checkWith(parseRecord[rangeOwner]),
	tResult:         checkWith(parseRecord[recordedResult]),
	tToken:          checkWith(parseRecord[Token]),
	tClusterVersion: checkWith(parseRecord[RaiseClusterVersion]),
	tBegan:          checkWith(parseRecord[number]),
	tRangeSum:       checkWith(parseRecord[HeldRange]),
	tSnapshot:       checkWith(parseRecord[Snapshot]),
	tPortion:        checkWith(parseRecord[number]),
	tOmission:       checkWith(parseRecord[omission]),
	tFormer:         checkWith(parseRecord[formerProjectRow]),
	tSchedule:       checkWith(parseRecord[Schedule]),
	tEdits:          checkWith(parseRecord[EditRow]),
	tEditTotals:     checkWith(parseRecord[editTotals]),
	tMachine:        checkWith(parseRecord[NameMachine]),
	tBackup:         checkWith(parseRecord[Backup]),
	tProject:        checkWith(parseRecord[Project]),
	tReservation:    checkWith(parseRecord[Reservation]),
	tStake:          checkWith(parseRecord[stake]),
	tKeptFile:       checkWith(parseRecord[keptFile]),
	tLeftBehind:     checkWith(parseRecord[formerProjectRow]),
	tRuleChange:     checkWith(parseRecord[ruleChange]),
	tSaved:          checkWith(parseRecord[number]),
	tRuleLevels:     checkWith(parseRecord[Levels]),
	tEvent:          checkWith(parseRecord[Event]),
	tLastEvent:      checkWith(parseRecord[number]),
	tSample:         checkWith(parseRecord[Sample]),
	tTold:           checkWith(parseRecord[LastReport]),
	tOption:         checkWith(parseRecord[SetOption]),
}

// CheckProjects refuses a restored state whose projects lie inside one another in a circle: a walk
// to the outermost project would never end. Kind Corrupt.
func (v *View) CheckProjects() error {
	sound := true
	outer := map[lcfs.ProjectID]lcfs.ProjectID{}
	v.r.scan(tableKey(tProject), nil, func(key, val []byte) bool {
		p := mustParse(key, val, parseRecord[Project])
		outer[p.ID], sound = p.Outer, p.ID != 0 && bytes.Equal(key, projectKey(p.ID))
		return sound
	})
	for id := range outer {
		for steps := 0; sound && id != 0 && steps < lcfs.MaxProjects; steps++ {
			id = outer[id]
		}
		sound = sound && id == 0
	}
	if !sound {
		return lcfs.Errorf("check projects", lcfs.Corrupt, "the rows of the projects contradict one another")
	}
	return nil
}

// MoveToCluster makes an imported state that of a new cluster, which has no servers and so no
// replicas. The old servers' names become free, because the new authority has given none of them
// out. Call BeginIncarnation first. Like Load, MoveToCluster bypasses the log.
func (m *Machine) MoveToCluster(ctx context.Context, cid lcfs.ClusterID, secrets []byte) error {
	now := time.Now().UnixNano()
	m.Load(now, func(l *Loader) {
		l.t.deleteWithPrefix(tableKey(tBackup))
		for _, s := range readAllRows(&l.t.reader, tableKey(tServer), parseRecord[Server]) {
			s.State = ServerLeft
			l.Do(&PutServer{Server: s}) // refuses only a server that has left before
		}
	})
	if err := m.FinishSweeps(ctx); err != nil {
		return err
	}
	m.Load(now, func(l *Loader) {
		c, _ := l.t.cluster()
		c.CID, c.Secrets, c.Settings.MinReplicas = cid, secrets, 1
		l.t.putRecord(tableKey(tCluster), &c)
		for _, t := range []table{tServer, tTold, tSample} {
			l.t.deleteWithPrefix(tableKey(t))
		}
		for _, prefix := range recordPrefixes {
			l.t.deleteWithPrefix(tableKey(tOption, []byte(prefix)))
		}
	})
	return nil
}

// FinishSweeps applies Sweep to an imported state until no work remains. Like Load, it bypasses the
// log. Kind Corrupt if the rows lead Sweep round in a circle.
func (m *Machine) FinishSweeps(ctx context.Context) error {
	var at, marked string
	for step, more := uint(1), true; more; step++ {
		m.Load(time.Now().UnixNano(), func(l *Loader) { more, at = l.Do(&Sweep{}).More, l.t.sweepPosition() })
		m.writing.Lock()
		err := m.writeFrozen() // Load would wait for ever for a full disk
		m.writing.Unlock()
		if err = errors.Join(err, ctx.Err()); err != nil {
			return err
		}
		if more && at == marked {
			return lcfs.Errorf("index rows", lcfs.Corrupt, "the rows contradict one another")
		}
		if bits.OnesCount(step) == 1 { // Brent's method finds a circle of any length
			marked = at
		}
	}
	return nil
}

// FreezeSnapshots turns the schedule off, and makes the scheduled snapshots and those of clean-ups
// manual ones, which the leader keeps even on full disks. Like Load, FreezeSnapshots bypasses the
// log.
func (m *Machine) FreezeSnapshots() {
	m.Load(time.Now().UnixNano(), func(l *Loader) {
		v := &View{&l.t.reader}
		l.Do(&SetSchedule{Schedule: Schedule{Dir: v.Schedule().Dir}})
		for _, s := range v.Snapshots() {
			s.Scheduled, s.CleanUp = false, false
			l.t.putSnapshot(&s)
		}
	})
}

func (w *writer) deleteWithPrefix(prefix []byte) { w.delAll(w.keysWithPrefix(prefix, math.MaxInt)) }
