package offsitecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/offsite"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const (
	fetchAtOnce    = 4               // chunks, each in memory
	maxFetchPasses = 5               // a further pass takes the chunks that were lost during the last one
	fetchPatience  = 2 * time.Minute // without any progress; longer than the leader waits for room
	mendPatience   = time.Minute     // for repair, with chunks that the destination cannot give

	firstFetchPause, lastFetchPause = 20 * time.Millisecond, time.Second
)

// fetcher refills a cluster's lost chunks from a destination: see docs/internals/CHUNKS.md.
type fetcher struct {
	admin wire.AdminClient
	data  *client.Data
	from  offsite.Destination
	began time.Time

	mu            sync.Mutex
	chunks, bytes uint64           // fetched
	left          uint64           // bytes
	unfetchable   map[uint64]error // by chunk: the error of its object
	refusal       error            // of the destination
	advanced      time.Time        // when a call last succeeded
	obstacle      error            // of a call that has failed since
}

func newFetcher(admin wire.AdminClient, data *client.Data, from offsite.Destination) *fetcher {
	return &fetcher{admin: admin, data: data, from: from, unfetchable: map[uint64]error{}}
}

func objectOf(c *wire.LostChunk) offsite.Ref {
	r := offsite.Ref{Length: c.Length}
	copy(r.Root[:], c.Root)
	return r
}

func (f *fetcher) describeProgress() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	total := f.bytes + f.left
	line := fmt.Sprintf("%3d%%  %s of %s", 100*f.bytes/max(total, 1), cli.Size(f.bytes), cli.Size(total))
	if f.obstacle != nil {
		return line + ", waiting: " + cli.EscapeMessage(cli.Reason(f.obstacle))
	}
	return line + cli.DescribeTimeLeft(time.Since(f.began), f.bytes, total)
}

// fetchAll works until the leader lists no lost chunk that the destination can give.
func (f *fetcher) fetchAll(ctx context.Context) (*fetchResult, error) {
	for passes, passed := 0, time.Now(); ; {
		result, left := &fetchResult{Examples: []fetchExample{}}, uint64(0)
		last, err := f.listLost(ctx, func(c *wire.LostChunk) {
			if why := f.whyUnfetchable(c); why == nil {
				left += uint64(c.Length)
			} else if !c.OnlyForBackups { // copies leave such chunks out, so only an older one may have them
				result.addLost(c, why)
			}
		})
		f.mu.Lock()
		result.FetchedChunks, result.FetchedBytes, f.left = f.chunks, f.bytes, left
		f.mu.Unlock()
		switch {
		case err != nil:
		case left > 0 && passes == maxFetchPasses:
			err = lcfs.Errorf(whatFetch, lcfs.Unavailable, "the cluster keeps losing chunks").WithRemedy(remedyForRefill)
		case left > 0:
			err = f.runPass(ctx)
			passes, passed = passes+1, time.Now()
		case f.refusal != nil:
			return nil, f.refusal
		case result.LostBytes > 0 && last.Mending && time.Since(passed) < mendPatience:
			err = wait.Sleep(ctx, lastFetchPause)
		default:
			return result, nil
		}
		if err != nil {
			return nil, err
		}
	}
}

// listLost calls visit for each lost chunk. It returns the last page, with the room that all
// pages need.
func (f *fetcher) listLost(ctx context.Context, visit func(*wire.LostChunk)) (*wire.LostChunksReply, error) {
	var needed uint64
	for q := (&wire.LostChunksRequest{}); ; {
		var page *wire.LostChunksReply
		err := f.retry(ctx, func() (err error) {
			ctx, cancel := cli.WithPatience(ctx)
			defer cancel()
			page, err = f.admin.ListLostChunks(ctx, q)
			return wire.FromStatus(err)
		})
		if err != nil {
			return nil, err
		}
		for _, c := range page.Chunks {
			visit(c)
		}
		if page.Room != nil {
			needed += page.Room.Needed
			page.Room.Needed = needed
		}
		if q.After = page.Next; page.Next == 0 {
			return page, nil
		}
	}
}

// whyUnfetchable returns nil unless the destination has failed to give a chunk.
func (f *fetcher) whyUnfetchable(c *wire.LostChunk) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.unfetchable[c.Id]
}

// A pass fetches the chunks in the order of these ranks.
const (
	rankOfFiles = iota
	rankOfSnapshots
	rankOfBackups
	ranks
)

func rankOf(c *wire.LostChunk) int {
	switch {
	case c.HasFiles:
		return rankOfFiles
	case c.OnlyForBackups:
		return rankOfBackups
	}
	return rankOfSnapshots
}

// runPass fetches each lost chunk once. A rank ends before the next begins, which could take its
// room.
func (f *fetcher) runPass(ctx context.Context) error {
	for rank := range ranks {
		if err := f.fetchRank(ctx, rank); err != nil {
			return err
		}
	}
	return nil
}

func (f *fetcher) fetchRank(ctx context.Context, rank int) error {
	group, ctx := errgroup.WithContext(ctx)
	queue := make(chan *wire.LostChunk)
	for range fetchAtOnce {
		group.Go(func() error {
			var buffer []byte
			for c := range queue {
				buffer = slices.Grow(buffer, offsite.MaxObjectSize)
				if err := f.fetchChunk(ctx, c, buffer); err != nil {
					return err
				}
			}
			return nil
		})
	}
	group.Go(func() error {
		defer close(queue)
		_, err := f.listLost(ctx, func(c *wire.LostChunk) {
			if rankOf(c) == rank && f.whyUnfetchable(c) == nil {
				select {
				case queue <- c:
				case <-ctx.Done():
				}
			}
		})
		return err
	})
	return group.Wait()
}

// fetchChunk brings one chunk back, or notes that its object is missing or damaged. A refusal of
// the destination is neither: the fetch fails, but only after it has tried the other chunks.
func (f *fetcher) fetchChunk(ctx context.Context, c *wire.LostChunk, buffer []byte) error {
	content, err := offsite.ReadObject(ctx, f.from, objectOf(c), buffer)
	kind := lcfs.KindOf(err)
	isBadObject := kind == lcfs.NotFound || kind == lcfs.Corrupt || kind == lcfs.IO
	isRefused := kind == lcfs.AccessDenied
	if err == nil {
		err = f.retry(ctx, func() error { return f.refillChunk(ctx, c, content) })
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case isRefused:
		f.unfetchable[c.Id], f.refusal = err, err
	case isBadObject, c.OnlyForBackups && errors.Is(err, lcfs.NoSpace):
		f.unfetchable[c.Id] = err
	case err != nil:
		return err
	default:
		f.chunks, f.bytes = f.chunks+1, f.bytes+uint64(c.Length)
	}
	f.left -= min(f.left, uint64(c.Length))
	return nil
}

// refillChunk makes one attempt to give a chunk good replicas.
func (f *fetcher) refillChunk(ctx context.Context, c *wire.LostChunk, content []byte) error {
	ctx, cancel := context.WithCancel(ctx) // the leader releases the chunk when the call ends
	defer cancel()
	f.mu.Lock()
	q := &wire.RefillRequest{Chunk: c.Id, BytesLeft: f.left}
	f.mu.Unlock()
	stream, err := f.admin.RefillChunk(ctx, q)
	if err != nil {
		return wire.FromStatus(err)
	}
	offer, err := stream.Recv()
	if err != nil || offer.Done {
		return wire.FromStatus(err)
	}
	f.data.SetServers(offer.Servers)
	if err := f.writeReplicas(ctx, offer.Row, objectOf(c), content); err != nil {
		return lcfs.E(whatFetch, lcfs.Unavailable, err) // whatever its kind, another server may work
	}
	if _, err = f.admin.ConfirmRefill(ctx, q); err == nil {
		_, err = stream.Recv()
	}
	return wire.FromStatus(err)
}

func (f *fetcher) writeReplicas(ctx context.Context, row *wire.ChunkRow, r offsite.Ref, content []byte) error {
	chain, err := f.data.Open(ctx, row)
	if err != nil {
		return err
	}
	defer chain.Close()
	for off := lcfs.ChunkHeaderSize; off < len(content); off += lcfs.MaxAppend {
		piece := content[off:min(off+lcfs.MaxAppend, len(content))]
		if err := cmp.Or(ctx.Err(), chain.Append(uint32(off), piece)); err != nil {
			return err
		}
	}
	_, err = chain.Sync(ctx, r.Length, r.Root)
	return err
}

const remedyForRefill = "see 'lcfs status', and then run this again: it goes on with the rest"

// retry repeats a call to the cluster until it succeeds, or no call has for fetchPatience.
func (f *fetcher) retry(ctx context.Context, call func() error) error {
	for began, pause := time.Now(), firstFetchPause; ; pause = min(2*pause, lastFetchPause) {
		err := call()
		f.mu.Lock()
		if f.obstacle = err; err == nil {
			f.advanced = time.Now()
		}
		stalled := min(time.Since(began), time.Since(f.advanced))
		f.mu.Unlock()
		switch kind := lcfs.KindOf(err); {
		case err == nil:
			return nil
		case kind == lcfs.NoSpace:
			return f.explainLackOfRoom(err)
		case stalled > fetchPatience && errors.Is(err, lcfs.NoSpace): // the leader has kept offering full disks
			return f.explainLackOfRoom(lcfs.Errorf(whatFetch, lcfs.NoSpace, "the chunkservers are full"))
		case stalled > fetchPatience:
			return cli.Fail(whatFetch, err, remedyForRefill)
		}
		if err := wait.Sleep(ctx, pause); err != nil {
			return err
		}
	}
}

func (f *fetcher) explainLackOfRoom(err error) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return &cli.Failure{What: whatFetch, Status: cli.ExitFailure, Cause: err,
		Why:    fmt.Sprintf("%s, with %s fetched and %s left", cli.Reason(err), cli.Size(f.bytes), cli.Size(f.left)),
		Remedy: "add a disk or a chunkserver, or delete files or snapshots; then run this again"}
}
