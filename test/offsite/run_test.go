package offsite

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"google.golang.org/grpc"

	copies "lcfs/internal/offsite"
	"lcfs/internal/status"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
	"lcfs/test/cluster"
	"lcfs/test/harness"
	"lcfs/test/harness/s3"
	"lcfs/test/heal"
)

// TestRunKilledAtEachRequest kills the command when the S3 server has carried out its nth request.
func TestRunKilledAtEachRequest(t *testing.T) {
	t.Parallel()
	w, server := newFetchRig(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1}), s3.Start(t)
	direct := server.MakeBucket(t, "killed", false)
	var left atomic.Int64
	victims := make(chan *os.Process, 1)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: server.Addr})
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	proxy.ModifyResponse = func(*http.Response) error {
		if left.Add(-1) == 0 {
			return (<-victims).Kill()
		}
		return nil
	}
	command := func(args ...string) *exec.Cmd {
		cmd := w.Command(append([]string{"offsite"}, args...)...)
		cmd.Env = append(cmd.Environ(), server.Env()...)
		return cmd
	}
	for n := int64(1); left.Load() <= 0; n++ {
		harness.Output(t, command("run", direct, "--keep", "last=1"))
		w.Must(os.WriteFile(filepath.Join(w.Mounts[0], "file"), fmt.Append(nil, n), 0o600))
		left.Store(n)
		front := httptest.NewServer(proxy)
		cmd := command("run", "s3+"+front.URL+"/killed")
		w.Must(cmd.Start())
		victims <- cmd.Process
		err := cmd.Wait()
		if front.Close(); (err == nil) != (left.Load() > 0) {
			t.Fatalf("request %d: the run ends with %v", n, err)
		}
		report, err := copies.Check(t.Context(), copies.NewDirectory(filepath.Join(server.Dir, "killed"), nil), true, nil)
		if err != nil || !report.IsIntact() || len(report.Copies) == 0 {
			t.Fatalf("request %d: the check finds %+v, %v", n, report, err)
		}
		t.Log("request", n)
	}
}

// spiedMaster is a control socket whose LocateChunk a test replaces.
type spiedMaster struct {
	wire.AdminClient
	locate func(ask func() (*wire.LocateChunkReply, error)) (*wire.LocateChunkReply, error)
	scans  int
}

func (w fetchRig) dialMaster(name string) *spiedMaster {
	conn, err := client.DialLocal(filepath.Join(w.Dir, "data", name, client.ControlSocket))
	w.Must(err)
	w.Cleanup(func() { conn.Close() })
	return &spiedMaster{AdminClient: wire.NewAdminClient(conn)}
}

func (m *spiedMaster) LocateChunk(ctx context.Context, q *wire.LocateChunkRequest,
	_ ...grpc.CallOption) (*wire.LocateChunkReply, error) {
	return m.locate(func() (*wire.LocateChunkReply, error) { return m.AdminClient.LocateChunk(ctx, q) })
}

// ListChunks lists nothing, so that the run reads all chunks after its scan.
func (m *spiedMaster) ListChunks(context.Context, *wire.ListChunksRequest,
	...grpc.CallOption) (*wire.ListChunksReply, error) {
	return &wire.ListChunksReply{}, nil
}

func (m *spiedMaster) ScanState(ctx context.Context, q *wire.ScanStateRequest,
	_ ...grpc.CallOption) (grpc.ServerStreamingClient[wire.StatePart], error) {
	m.scans++
	return m.AdminClient.ScanState(ctx, q)
}

// wantCompleteCopy makes a copy in this process.
func (w fetchRig) wantCompleteCopy(m *spiedMaster, scans int) {
	w.Helper()
	r, err := copies.LockAndRun(w.Context(), m,
		copies.RunConfig{Destination: copies.NewDirectory(w.dest, nil), Claim: copies.Claim{Create: true}})
	if err != nil || r.Copy.MissingChunks > 0 || m.scans != scans {
		w.Fatalf("after %d scans: %+v, %v", m.scans, r, err)
	}
	w.MustRun(w, "offsite", "check", "--all", w.dest)
}

// TestRunReadsOpenChunk gives the run a row from when only the masters had the chunk's end.
func TestRunReadsOpenChunk(t *testing.T) {
	t.Parallel()
	w := newFetchRig(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1})
	m := w.dialMaster("master-1")
	f, err := os.OpenFile(filepath.Join(w.Mounts[0], "log"), os.O_WRONLY|os.O_CREATE|os.O_SYNC, 0o600)
	w.Must(err)
	defer f.Close()
	const firstChunk = 1<<48 | 1
	var open *wire.LocateChunkReply
	for n := 0; len(open.GetRedo()) == 0 || open.Row.Synced <= lcfs.ChunkHeaderSize; n++ {
		if _, err = f.Write(make([]byte, 10_000)); err != nil || n == 1000 {
			t.Fatalf("the chunk never has both synced bytes and redo: %v, %v", open.GetRow(), err)
		}
		open, err = m.AdminClient.LocateChunk(t.Context(), &wire.LocateChunkRequest{Chunk: firstChunk})
		w.Must(err)
	}
	m.locate = func(ask func() (*wire.LocateChunkReply, error)) (*wire.LocateChunkReply, error) {
		if now, err := ask(); now.GetRow().GetId() != firstChunk {
			return now, err
		}
		return open, nil
	}
	w.wantCompleteCopy(m, 1)
}

// TestRunThroughFaults: after the scan, all files are deleted, the leader dies, and each replica
// has another rotten leaf.
func TestRunThroughFaults(t *testing.T) {
	t.Parallel()
	w := newFetchRig(t, cluster.Config{Masters: 3, Chunkservers: 2, Replicas: 2})
	w.writeChunks(2, 2<<20)
	w.Votes(2)
	leader, follower := w.Leader(), "master-1"
	if leader == follower {
		follower = "master-2"
	}
	m := w.dialMaster(follower)
	breakThings := sync.OnceFunc(func() {
		for _, name := range []string{leader, follower} {
			out, err := w.Command("offsite", "run", t.TempDir(), "--data-dir", filepath.Join(w.Dir, "data", name)).CombinedOutput()
			if err == nil || !strings.Contains(string(out), "another run is under way on "+follower) {
				t.Errorf("a second run on %s: %s", name, out)
			}
		}
		for name := range w.Sums {
			w.Must(os.Remove(filepath.Join(w.Mounts[0], name)))
		}
		clear(w.Sums)
		w.AwaitStatus("the hold", func(s *status.Cluster) bool { return s.Backups.HeldBytes > 4<<20 })
		for i, path := range w.findOnDisks("chunks/*/*.chunk") {
			f, err := os.OpenFile(path, os.O_WRONLY, 0)
			w.Must(err)
			_, err = f.WriteAt(bytes.Repeat([]byte("rot"), 9), int64(i+1)*lcfs.LeafSize)
			w.Must(cmp.Or(err, f.Close()))
		}
		w.Kill(t, leader)
	})
	m.locate = func(ask func() (*wire.LocateChunkReply, error)) (*wire.LocateChunkReply, error) {
		breakThings()
		return ask()
	}
	w.wantCompleteCopy(m, 1)
	w.Up(t)
	w.AwaitStatus("the end of the hold", func(s *status.Cluster) bool { return s.Chunks.Total == 0 })
}

// TestRunYieldsRoom: a program needs the room of chunks that are held for the run.
func TestRunYieldsRoom(t *testing.T) {
	t.Parallel()
	data := t.TempDir()
	heal.SmallDisk(t, filepath.Join(data, "data", heal.Server(0)), "200m")
	w := newFetchRig(t, cluster.Config{Masters: 1, Chunkservers: 1, Replicas: 1, Data: data})
	w.Must(w.Write("old", 100<<20, 0, nil))
	m := w.dialMaster("master-1")
	replaceFile := sync.OnceFunc(func() {
		if err := cmp.Or(os.Remove(filepath.Join(w.Mounts[0], "old")), w.Write("new", 100<<20, 0, nil)); err != nil {
			t.Error(err)
		}
	})
	m.locate = func(ask func() (*wire.LocateChunkReply, error)) (*wire.LocateChunkReply, error) {
		replaceFile()
		return ask()
	}
	w.wantCompleteCopy(m, 2)
}
