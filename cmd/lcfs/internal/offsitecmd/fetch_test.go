package offsitecmd

import (
	"context"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"

	"lcfs/internal/offsite"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// twoPages is a leader that lists a lost chunk on each of two pages.
type twoPages struct {
	wire.AdminClient
	room func() *wire.RefillRoom
}

func (m twoPages) ListLostChunks(_ context.Context, q *wire.LostChunksRequest,
	_ ...grpc.CallOption) (*wire.LostChunksReply, error) {
	return &wire.LostChunksReply{Chunks: []*wire.LostChunk{{Id: q.After + 1}}, Next: 1 - q.After, Room: m.room()}, nil
}

func TestFetchForecast(t *testing.T) {
	for _, test := range []struct {
		free              uint64 // MiB; the pages need 200, and 150 are to spare
		snapshots, atRisk uint32
		warning           string
	}{
		{free: 350, snapshots: 2},
		{free: 300},
		{300, 2, 2, "nearly full. The cluster may then delete 2 scheduled snapshots"},
		{100, 2, 2, "add at least 250"},
		{100, 0, 0, "too small"},
	} {
		cmd, said := &cobra.Command{}, &strings.Builder{}
		cmd.SetContext(t.Context())
		cmd.SetErr(said)
		r, err := newFetcher(twoPages{room: func() *wire.RefillRoom {
			return &wire.RefillRoom{Needed: 100 << 20, Free: test.free << 20, Spare: 150 << 20,
				Snapshots: test.snapshots}
		}}, nil, nil).confirmRoom(cmd)
		first, warning, _ := strings.Cut(said.String(), "\n")
		if err != nil || r.SnapshotsAtRisk != test.atRisk || !strings.Contains(first, "need 200") ||
			!strings.Contains(warning, test.warning) || test.warning == "" && warning != "" {
			t.Errorf("%+v: got %+v, %v:\n%s", test, r, err, said)
		}
	}
}

// manyLost is a leader with more lost chunks than a fetch takes at once.
type manyLost struct{ wire.AdminClient }

func (manyLost) ListLostChunks(context.Context, *wire.LostChunksRequest,
	...grpc.CallOption) (*wire.LostChunksReply, error) {
	page := &wire.LostChunksReply{}
	for id := range uint64(3 * fetchAtOnce) {
		page.Chunks = append(page.Chunks, &wire.LostChunk{Id: id, Length: 100, HasFiles: true})
	}
	return page, nil
}

// archive is a destination that refuses each download.
type archive struct {
	offsite.Destination
	downloads atomic.Int64
}

func (a *archive) Get(context.Context, string, string, int64, int64) (io.ReadCloser, error) {
	a.downloads.Add(1)
	return nil, lcfs.AccessDenied
}

func TestFetchGoesOnAfterRefusal(t *testing.T) {
	from := &archive{Destination: offsite.NewDirectory(t.TempDir(), nil)}
	_, err := newFetcher(manyLost{}, nil, from).fetchAll(t.Context())
	if n := from.downloads.Load(); lcfs.KindOf(err) != lcfs.AccessDenied || n != 3*fetchAtOnce {
		t.Errorf("after %d downloads, the fetch ends with %v", n, err)
	}
}

// twoRanks is a leader that has lost a chunk of a snapshot, and one of a present file.
type twoRanks struct{ wire.AdminClient }

func (twoRanks) ListLostChunks(context.Context, *wire.LostChunksRequest,
	...grpc.CallOption) (*wire.LostChunksReply, error) {
	lost := []*wire.LostChunk{{Id: 1, Length: 100}, {Id: 2, Length: 100, HasFiles: true}}
	return &wire.LostChunksReply{Chunks: lost}, nil
}

// slowArchive takes a second for each refusal.
type slowArchive struct{ offsite.Destination }

func (slowArchive) Get(context.Context, string, string, int64, int64) (io.ReadCloser, error) {
	time.Sleep(time.Second)
	return nil, lcfs.AccessDenied
}

// TestFetchEndsFilesFirst: on small disks, a snapshot's chunk must not take the room of a file's.
func TestFetchEndsFilesFirst(t *testing.T) {
	from := slowArchive{offsite.NewDirectory(t.TempDir(), nil)}
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		err := newFetcher(twoRanks{}, nil, from).runPass(t.Context())
		if err != nil || time.Since(began) != 2*time.Second {
			t.Errorf("the downloads take %v, %v; want one after the other", time.Since(began), err)
		}
	})
}
