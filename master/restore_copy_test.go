package master

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"

	"lcfs/master/internal/state"
	"lcfs/master/internal/state/statetest"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
)

// copiedRows is the state of a lost cluster, by key.
type copiedRows map[string][]byte

func (rows copiedRows) write(_ context.Context, w io.Writer) error {
	var b []byte
	for _, key := range slices.Sorted(maps.Keys(rows)) {
		b = binary.BigEndian.AppendUint16(b, uint16(len(key)))
		b = binary.BigEndian.AppendUint32(b, uint32(len(rows[key])))
		b = append(append(b, key...), rows[key]...)
	}
	_, err := w.Write(b)
	return err
}

func mustRestore(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// makeLostCluster returns the rows of a cluster with three chunkservers and a scheduled snapshot.
// Two servers are in a transition.
func makeLostCluster(t *testing.T, chunks int) (copiedRows, *keys.Identity) {
	c := testConfig(t)
	c.Replicas, c.MinReplicas = 3, 2
	m, stop := startNew(t, c)
	f := newMount(t, m)
	f.connect(&wire.Hello{})
	owner := f.format()
	harness.Await(t, "the newest version and its indexes", func() (done bool) {
		m.self.State.View(func(v *state.View) { done = v.ClusterVersion() == state.NewestVersion && !v.NeedsSweep() })
		return done
	})
	stop()
	s, err := state.Open(state.Config{Dir: c.Dir, Log: c.logger()})
	mustRestore(t, err)
	defer s.Close()
	mustRestore(t, statetest.Fill(s, statetest.Size{Servers: 3, Chunks: chunks}))
	for _, cmd := range []state.Command{&state.Sweep{}, &state.SetOption{Name: "offsite/usb", Value: "1"},
		&state.SetOption{Name: "coding", Value: "on"}, &state.TakeSnapshot{Name: "hourly", Scheduled: true},
		&state.BeginBackup{Master: "master-1"}} {
		mustRestore(t, applyWithoutLog(s, cmd))
	}
	snapshot, err := s.Snapshot()
	mustRestore(t, err)
	defer snapshot.Release()
	var file bytes.Buffer
	mustRestore(t, snapshot.Stream(&file))
	file.Next(len("LCFSSNAP") + 1)
	z, err := zstd.NewReader(&file)
	mustRestore(t, err)
	defer z.Close()
	b, err := io.ReadAll(z)
	mustRestore(t, err)
	rows := copiedRows{}
	for in := bytes.NewBuffer(b); ; {
		klen := int(binary.BigEndian.Uint16(in.Next(2)))
		if klen == 0 {
			return rows, owner
		}
		row := in.Next(klen + int(binary.BigEndian.Uint32(in.Next(4))))
		rows[string(row[:klen])] = row[klen:]
	}
}

// TestRestoreCopy restores more chunks than one sweep handles.
func TestRestoreCopy(t *testing.T) { inVirtualTime(t, testRestoreCopy) }

func testRestoreCopy(t *testing.T) {
	const chunks = 600
	rows, owner := makeLostCluster(t, chunks)
	c := testConfig(t)
	var told lcfs.ClusterID
	mustRestore(t, RestoreCopy(t.Context(), c, owner, OffsiteCopy{WriteRows: rows.write, FreezeSnapshots: true,
		Prepared: func(cid lcfs.ClusterID, minReplicas int) error {
			if told = cid; minReplicas != 2 || Exists(c.Dir) {
				t.Errorf("min-replicas was %d; the master exists: %v", minReplicas, Exists(c.Dir))
			}
			return nil
		}}))
	m, _ := start(t, c)
	if m.CID() != told || bytes.Contains(rows["C"], told[:]) {
		t.Errorf("the cluster is %s, want the new id %s", m.CID(), told)
	}
	m.self.State.View(func(v *state.View) {
		if all := v.Chunks(0, state.MaxList); len(all) != chunks ||
			slices.ContainsFunc(all, func(k state.Chunk) bool { return len(k.Replicas) > 0 }) {
			t.Errorf("%d chunks, want %d without replicas", len(all), chunks)
		}
		if len(v.Servers()) != 1 || len(v.Backups()) > 0 || v.Option("offsite/usb") != "" || v.Option("coding") != "on" {
			t.Errorf("servers %v, backups %v, options %v", v.Servers(), v.Backups(), v.Options(""))
		}
		if cluster, _ := v.Cluster(); cluster.Settings.Replicas != 3 || cluster.Settings.MinReplicas != 1 {
			t.Errorf("settings %+v", cluster.Settings)
		}
		if v.Schedule() != (state.Schedule{Dir: ".snapshots"}) || !v.Snapshots()[0].IsManual() {
			t.Errorf("schedule %v, snapshots %v", v.Schedule(), v.Snapshots())
		}
	})
	join(t, m, lcfs.RoleChunkserver, string(statetest.Server(0)))
}

// TestRestoreForgedRows drops, cuts and renames the first row of each table. A restore may accept
// that, but must not panic or hang, and must leave nothing if it fails.
func TestRestoreForgedRows(t *testing.T) { inVirtualTime(t, testRestoreForgedRows) }

func testRestoreForgedRows(t *testing.T) {
	rows, owner := makeLostCluster(t, 2)
	refuses := func(key string, forge func(copiedRows)) bool {
		forged, c := maps.Clone(rows), testConfig(t)
		forge(forged)
		c.Dir = filepath.Join(c.Dir, "new")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		err := RestoreCopy(ctx, c, owner, OffsiteCopy{WriteRows: forged.write})
		if _, missing := os.Stat(c.Dir); err != nil && (missing == nil || lcfs.KindOf(err) != lcfs.Corrupt) {
			t.Errorf("row %q: %v; the directory: %v", key, err, missing)
		}
		return err != nil
	}
	sameTable := func(a, b string) bool { return a[0] == b[0] }
	for _, key := range slices.CompactFunc(slices.Sorted(maps.Keys(rows)), sameTable) {
		refuses(key, func(r copiedRows) { delete(r, key) })
		refuses(key, func(r copiedRows) { r[key[:1]] = r[key] })
		cut := refuses(key, func(r copiedRows) { r[key] = r[key][:len(r[key])/2] })
		if !cut && bytes.ContainsAny([]byte(key[:1]), "CSPcdeiksw") {
			t.Errorf("half of the row %q is accepted", key)
		}
		if key[0] == 'k' && !refuses(key, func(r copiedRows) {
			r[key] = bytes.Clone(r[key])
			r[key][len(r[key])-1]++
		}) {
			t.Error("a keyring with a wrong signature is accepted")
		}
	}
}

func TestRestoreCircleOfProjects(t *testing.T) { inVirtualTime(t, testRestoreCircleOfProjects) }

func testRestoreCircleOfProjects(t *testing.T) {
	rows, owner := makeLostCluster(t, 2)
	type project struct{ key, id, outer byte }
	var deepest []project // a further volume is a project, too
	for n := range byte(lcfs.MaxProjectDepth + 1) {
		deepest = append(deepest, project{n + 1, n + 1, n})
	}
	for name, projects := range map[string][]project{
		"sound":                   deepest,
		"inside itself":           {{1, 1, 1}},
		"inside one another":      {{1, 1, 2}, {2, 2, 3}, {3, 3, 2}},
		"circle once it is saved": {{1, 2, 2}, {2, 2, 0}},
	} {
		forged := maps.Clone(rows)
		for _, p := range projects {
			forged[string([]byte{'J', 8: p.key})] = []byte{1, 8: p.id, 16: p.outer, 121: 0}
		}
		err := RestoreCopy(t.Context(), testConfig(t), owner, OffsiteCopy{WriteRows: forged.write})
		if name == "sound" {
			mustRestore(t, err)
		} else if lcfs.KindOf(err) != lcfs.Corrupt {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// TestRestoreKeepsUnmarkedState has a master that has lost its id file.
func TestRestoreKeepsUnmarkedState(t *testing.T) { inVirtualTime(t, testRestoreKeepsUnmarkedState) }

func testRestoreKeepsUnmarkedState(t *testing.T) {
	c := testConfig(t)
	mustRestore(t, os.MkdirAll(filepath.Join(c.Dir, "log"), 0o700))
	if err := RestoreCopy(t.Context(), c, nil, OffsiteCopy{}); lcfs.KindOf(err) != lcfs.Exist {
		t.Errorf("got %v, want Kind Exist", err)
	}
}
