package state

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"lukechampine.com/blake3"

	"lcfs/pkg/lcfs"
	"lcfs/pkg/meta"
)

func openTest(t testing.TB, dir string) *Machine {
	t.Helper()
	m, err := Open(Config{Dir: dir, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	m.tx.page = 7
	return m
}

func fidOf(ino lcfs.Ino) lcfs.FID {
	return lcfs.FID{byte(ino >> 24), byte(ino >> 16), byte(ino >> 8), byte(ino), 1}
}

func inodeOf(ino lcfs.Ino, kind uint32) meta.Inode {
	return meta.Inode{Ino: ino, FID: fidOf(ino), Mode: kind | 0o755, Auth: []byte("auth")}
}

func dentryOf(parent lcfs.Ino, name string, ino lcfs.Ino, kind uint32) meta.Dentry {
	return meta.Dentry{Parent: parent, Name: []byte(name), Ino: ino, FID: fidOf(ino), Type: uint8(kind >> 12),
		Tag: []byte("tag")}
}

// allRows calls f for each row of the state as it is, the totals row included.
func allRows(m *Machine, f func(key, val []byte)) {
	s, err := m.Snapshot()
	if err != nil {
		panic(err)
	}
	defer s.Release()
	scanOverlayAndStore(s.(*stateSnapshot).gens, s.(*stateSnapshot).base, nil, nil, func(key, val []byte, _ bool) bool {
		f(key, val)
		return true
	})
}

// digestRows is over all rows.
func digestRows(m *Machine) string {
	sum := blake3.New(32, nil)
	allRows(m, func(key, val []byte) { fmt.Fprintf(sum, "%q=%q\n", key, val) })
	return fmt.Sprintf("%x", sum.Sum(nil))
}

// describeRows describes each row in words; indexes (tOpen, tUnfin, tHeld) are checked against the
// chunks instead.
func describeRows(m *Machine) map[string]string {
	rows := map[string]string{}
	allRows(m, func(key, val []byte) {
		if text := describeRow(key, val); text != "" {
			rows[string(key)] = text
		}
	})
	return rows
}

func describeRow(key, val []byte) string {
	switch table(key[0]) {
	case tTotals:
		s := mustParse(key, val, parseTotals)
		n := s.Counters
		return fmt.Sprintf("totals inodes=%d orphans=%d chunks=%v live=%d redo=%d sessions=%d",
			n.Inodes, n.Orphans, n.Chunks[:4], n.Live, n.Redo, n.Sessions)
	case tCluster:
		c := mustParse(key, val, parseRecord[Cluster])
		return fmt.Sprintf("cluster %+v", c.Settings)
	case tBegan:
		return fmt.Sprint("began ", idAtEndOfKey(val))
	case meta.Inodes:
		n := mustParse(key, val, meta.ParseInode)
		return strings.TrimSuffix(fmt.Sprintf("inode %d v%d links=%d project=%d", n.Ino, n.V, n.Nlink, n.Quota),
			" project=0")
	case meta.Dentries:
		d := mustParse(key, val, meta.ParseDentry)
		return fmt.Sprintf("name %d/%s of %d", d.Parent, d.Name, d.Ino)
	case meta.Extents:
		e := mustParse(key, val, meta.ParseExtent)
		return fmt.Sprintf("extent %d %d+%d in %s", be.Uint64(key[5:]), e.Off, e.Len, chunkName(e.Chunk))
	case meta.Windows:
		w := mustParse(key, val, meta.ParseWindow)
		return fmt.Sprintf("window %d %d", w.Ino, w.Index)
	case meta.Xattrs:
		x := mustParse(key, val, meta.ParseXattr)
		return fmt.Sprintf("attr %d %s", x.Ino, x.Name)
	case tOrphan:
		o := mustParse(key, val, parseRecord[Orphan])
		return fmt.Sprintf("orphan %d held=%v", o.Ino, o.Held != lcfs.SessionID{})
	case tRedo:
		return fmt.Sprintf("redo %s %d+%d", chunkName(lcfs.ChunkID(be.Uint64(key[1:]))), be.Uint32(key[9:]), len(val)-1)
	case tChunk:
		return describeChunk(mustParse(key, val, parseRecord[Chunk]))
	case tErase:
		e := mustParse(key, val, parseRecord[EraseOrder])
		return fmt.Sprintf("erase %s on %s after %d", chunkName(e.Chunk), e.Server, e.After)
	case tServer:
		s := mustParse(key, val, parseRecord[Server])
		return fmt.Sprintf("server %s %s boot=%d", s.ID, s.State, s.Boot)
	case tSession:
		s := mustParse(key, val, parseRecord[Session])
		return fmt.Sprintf("session %c acked=%d", s.SID[0], s.Acked)
	case tEnded:
		return fmt.Sprintf("ended %c", key[1])
	case tSleep:
		return fmt.Sprintf("asleep %c has=%s", key[1], mustParse(key, val, parseRecord[PutSleepNote]).Has)
	case tLastMount:
		v := mustParse(key, val, parseRecord[LastMount])
		return fmt.Sprintf("visit %c %s %s:%s at=%d", v.MemberKey[0], v.Client, v.Host, v.MountPoint, v.At)
	case tClusterVersion:
		return fmt.Sprint("version ", val[1])
	case tResult:
		r := mustParse(key, val, parseRecord[recordedResult])
		return fmt.Sprintf("answer %c %d: %s", key[1], be.Uint64(key[17:]), describeResult(&r.Result))
	case tRange:
		return fmt.Sprintf("range %d of %c", be.Uint64(key[1:]), val[1])
	case tToken:
		return fmt.Sprintf("token %c", key[1])
	case tKeyring:
		return fmt.Sprintf("keyring %d", mustParse(key, val, parseRecord[Keyring]).Serial)
	}
	return describeFeatureRow(key, val)
}

// describeFeatureRow is describeRow for snapshots and projects.
func describeFeatureRow(key, val []byte) string {
	switch table(key[0]) {
	case tSnapshot:
		return describeSnapshot(mustParse(key, val, parseRecord[Snapshot]))
	case tSchedule:
		return fmt.Sprintf("schedule %+v", mustParse(key, val, parseRecord[Schedule]))
	case tProject:
		return describeProject(mustParse(key, val, parseRecord[Project]))
	case tReservation:
		return describeReservation(mustParse(key, val, parseRecord[Reservation]))
	}
	return ""
}

func describeChunk(c Chunk) string {
	var b strings.Builder
	fmt.Fprintf(&b, "chunk %s %s L=%d S=%d root=%d live=%d", chunkName(c.ID),
		strings.ToUpper(c.State.String()),
		c.Length, c.Synced, c.Root[0], c.Live)
	for _, r := range c.Replicas {
		fmt.Fprintf(&b, " %s:%s", r.Server, strings.ToUpper(r.State.String()))
		if r.Shard != 0 {
			fmt.Fprintf(&b, "#%d", r.Shard)
		}
	}
	if c.Coded() {
		fmt.Fprintf(&b, " code=%s", c.Code)
	}
	return b.String()
}
