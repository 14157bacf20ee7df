package master

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"lcfs/chunkserver"
	"lcfs/master/internal/state"
	"lcfs/pkg/client"
	"lcfs/pkg/fault"
	"lcfs/pkg/keys"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/merkle"
	"lcfs/pkg/meta"
	"lcfs/pkg/wire"
	"lcfs/test/harness"
	"lcfs/test/harness/memnet"
)

// checkedCluster is a master with real chunkservers, and a mount that writes chunks.
type checkedCluster struct {
	t       *testing.T
	m       *Master
	stop    func() // ends m
	owner   *keys.Identity
	mount   *fakeMount
	data    *client.Data
	next    lcfs.Ino
	servers []*realServer
	redo    bool   // the masters get the bytes of new chunks, and nobody else
	garbage int    // bytes behind the file in each new chunk
	between func() // runs after a chunk's commit; the chunk then grows by a second one
	chunks  []uint64
	made    map[uint64]*meta.Commit // what made the file of each chunk
}

type realServer struct {
	cfg  chunkserver.Config
	stop func() // nil while it does not run
}

func newCheckedCluster(t *testing.T, servers, replicas int, change ...func(*Config)) *checkedCluster {
	t.Helper()
	c := testConfig(t)
	c.Replicas = replicas
	w := &checkedCluster{t: t, made: map[uint64]*meta.Commit{}}
	for _, f := range change {
		f(&c)
	}
	w.m, w.stop = startNew(t, c)
	w.mount = newMount(t, w.m)
	w.mount.connect(&wire.Hello{})
	w.owner = w.mount.format()
	w.next = w.mount.newRange()
	w.data = client.NewData(client.Config{CID: w.m.CID(), Network: c.Network})
	t.Cleanup(w.data.Close)
	for range servers {
		w.add(filepath.Join(t.TempDir(), "a"), filepath.Join(t.TempDir(), "b"))
	}
	// Tests take a shorter list for the news that a server has died.
	harness.Await(t, "the mount to hear of all servers", func() bool {
		return len(w.mount.servers.Load().ids) == servers
	})
	return w
}

// add has another chunkserver join.
func (w *checkedCluster) add(disks ...string) {
	w.t.Helper()
	w.addToZone("", disks...)
}

func (w *checkedCluster) addToZone(zone string, disks ...string) {
	t, i := w.t, len(w.servers)
	t.Helper()
	s := &realServer{cfg: chunkserver.Default()}
	s.cfg.ID = lcfs.ServerID(fmt.Sprintf("cs-%d", i))
	s.cfg.Disks, s.cfg.Zone, s.cfg.Network = disks, zone, memnet.Of(t)
	s.cfg.Listen, s.cfg.Gossip, s.cfg.HTTP, s.cfg.Log, s.cfg.Fault = "127.0.0.1:0", "", "", w.m.cfg.Log, new(fault.Set)
	token, err := w.m.CreateToken(lcfs.RoleChunkserver, time.Minute)
	if err == nil {
		err = chunkserver.Join(t.Context(), s.cfg, token)
	}
	if err != nil {
		t.Fatal(err)
	}
	s.cfg.ID = ""
	w.servers = append(w.servers, s)
	w.start(i)
}

func (w *checkedCluster) start(i int) {
	w.t.Helper()
	s := w.servers[i]
	ctx, cancel := context.WithCancel(context.Background())
	ready, ended := make(chan struct{}), make(chan error, 1)
	go func() { ended <- chunkserver.Run(ctx, s.cfg, func(*chunkserver.Server) { close(ready) }) }()
	s.stop = sync.OnceFunc(func() {
		cancel()
		if err := <-ended; err != nil && !errors.Is(err, chunkserver.ErrLeft) {
			w.t.Errorf("chunkserver ended with %v", err)
		}
	})
	w.t.Cleanup(s.stop)
	select {
	case <-ready:
	case <-time.After(patience):
		w.t.Fatal("chunkserver does not serve")
	}
}

// write makes a file with a chunk of its own and closes that, if closed is set.
func (w *checkedCluster) write(size int, closed bool) uint64 {
	w.t.Helper()
	d := w.mount.openChunk()
	if d.Kind != 0 {
		w.t.Fatal(d)
	}
	row := d.GetResult().Rows.Chunks[0]
	harness.Await(w.t, "the mount to hear of the chunk's servers", func() bool {
		ids := w.mount.servers.Load().ids
		return !slices.ContainsFunc(row.Replicas, func(r *wire.Replica) bool { return !slices.Contains(ids, r.Server) })
	})
	w.tellServers()
	block := make([]byte, size+lcfs.BlockOverhead+w.garbage)
	_, _ = rand.NewChaCha8([32]byte{byte(row.Id)}).Read(block)
	length := lcfs.ChunkHeaderSize + len(block)
	sum := chunkRootOf(row.Header, block)
	chain, err := w.data.Open(w.t.Context(), row)
	if err != nil {
		w.t.Fatal(err)
	}
	defer chain.Close()
	k := meta.ChunkCommit{Chunk: lcfs.ChunkID(row.Id), Length: uint32(length), Root: sum}
	if w.redo {
		k.RedoOff, k.Redo = lcfs.ChunkHeaderSize, block
	} else if err = chain.Append(lcfs.ChunkHeaderSize, block); err == nil {
		k.Synced, k.SyncedRoot = k.Length, sum
		k.Receipts, err = chain.Sync(w.t.Context(), k.Length, sum)
	}
	if err != nil {
		w.t.Fatal(err)
	}
	root, _ := w.mount.inode(lcfs.RootIno)
	ino := w.next
	w.next++
	c := create(root, ino, fmt.Sprint("file", ino))
	c.Inodes[1].Size = int64(size)
	c.Extents = []meta.FileExtent{{Ino: ino, Extent: meta.Extent{Len: uint32(size), Sealed: uint32(size),
		Chunk: lcfs.ChunkID(row.Id), Block: lcfs.ChunkHeaderSize}}}
	c.Chunks = []meta.ChunkCommit{k}
	w.mount.must(commit(c))
	w.made[row.Id] = c
	if w.between != nil {
		w.between()
		w.extend(chain, row, block)
	}
	if closed {
		w.mount.must(&wire.Command{Body: &wire.Command_CloseChunk{CloseChunk: &wire.CloseChunk{Chunk: row.Id}}})
	}
	w.chunks = append(w.chunks, row.Id)
	return row.Id
}

// tellServers gives w.data the chunkservers of which the mount has heard.
func (w *checkedCluster) tellServers() {
	for _, update := range w.mount.servers.Load().updates {
		w.data.SetServers(update)
	}
}

// awaitHealthy waits until every chunk has exactly so many replicas, all good, on servers that run,
// and right on their disks.
func (w *checkedCluster) awaitHealthy(replicas int) {
	w.t.Helper()
	var sick []string
	defer func() {
		if w.t.Failed() {
			w.t.Log("not healthy: ", sick)
		}
	}()
	harness.Await(w.t, "healthy chunks", func() bool {
		sick = w.listUnhealthy(replicas)
		return len(sick) == 0
	})
}

// listUnhealthy names what keeps chunks from being healthy.
func (w *checkedCluster) listUnhealthy(replicas int) (list []string) {
	rows := w.mount.get(&wire.Get{Chunks: w.chunks}).Chunks
	for _, row := range rows {
		for _, r := range row.Replicas {
			if len(row.Replicas) != replicas || r.State != uint32(state.ReplicaGood) || w.server(r.Server).stop == nil {
				list = append(list, fmt.Sprintf("chunk %x, state %d: %s in state %d", row.Id, row.State, r.Server,
					r.State))
			}
		}
	}
	if n := w.m.leading.Load().replicas.Damaged(); n > 0 || len(rows) != len(w.chunks) {
		list = append(list, fmt.Sprintf("%d damaged, %d of %d there", n, len(rows), len(w.chunks)))
	}
	if len(list) == 0 {
		list = w.listWrongReplicas()
	}
	return list
}

// listWrongReplicas reads every replica from its disk and names those that differ.
func (w *checkedCluster) listWrongReplicas() (list []string) {
	w.t.Helper()
	w.tellServers()
	for _, row := range w.mount.get(&wire.Get{Chunks: w.chunks}).Chunks {
		for _, r := range row.Replicas {
			length, leaves, err := w.data.Leaves(w.t.Context(), row, lcfs.ServerID(r.Server))
			if err != nil || length != row.Length || merkle.RootOf(merkle.BLAKE3, leaves) != lcfs.Hash(row.Root) {
				list = append(list, fmt.Sprintf("chunk %x on %s: %v", row.Id, r.Server, err))
			}
		}
	}
	return list
}

func (w *checkedCluster) server(id string) *realServer {
	return w.servers[mustGet(strconv.Atoi(strings.TrimPrefix(id, "cs-")))]
}

// stopServer ends a server.
func (w *checkedCluster) stopServer(i int) {
	w.servers[i].stop()
	w.servers[i].stop = nil
}

// files returns the chunk's files on a server, data first.
func (w *checkedCluster) files(i int, chunk uint64) (paths []string) {
	w.t.Helper()
	for _, ext := range []string{"chunk", "leaves"} {
		for _, disk := range w.servers[i].cfg.Disks {
			found, err := filepath.Glob(filepath.Join(disk, "chunks", "*", fmt.Sprintf("%016x.%s", chunk, ext)))
			if err != nil {
				w.t.Fatal(err)
			}
			paths = append(paths, found...)
		}
	}
	if len(paths) != 2 {
		w.t.Fatalf("chunk %x has files %v", chunk, paths)
	}
	return paths
}

func (w *checkedCluster) change(path string, f func(b []byte) []byte) {
	w.t.Helper()
	b, err := os.ReadFile(path)
	if err == nil {
		err = os.WriteFile(path, f(b), 0o600)
	}
	if err != nil {
		w.t.Fatal(err)
	}
}

// remove deletes the file of a chunk, which is the only one in it, and waits until no server has
// the chunk.
func (w *checkedCluster) remove(chunk uint64) {
	w.t.Helper()
	w.unlink(chunk)
	harness.Await(w.t, "the chunk to be gone",
		func() bool { return len(w.mount.get(&wire.Get{Chunks: []uint64{chunk}}).Chunks) == 0 })
}

// unlink deletes the file of a chunk.
func (w *checkedCluster) unlink(chunk uint64) {
	w.t.Helper()
	w.chunks = slices.DeleteFunc(w.chunks, func(id uint64) bool { return id == chunk })
	made := w.made[chunk]
	root, _ := w.mount.inode(lcfs.RootIno)
	file, _ := w.mount.inode(made.Inodes[1].Ino)
	root.V++
	file.V++
	w.mount.must(commit(&meta.Commit{Inodes: []meta.Inode{root, file}, Removed: made.Dentries}))
}
