package csi

import (
	"context"
	"errors"
	"os"
	"sync"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lcfs/cmd/lcfs/internal/treecopy"
	"lcfs/pkg/wait"
)

const (
	maxJobs    = 1024
	maxCopies  = 8 // each has a temporary snapshot, and the masters give a mount no more
	maxClones  = 4 // of those, copies into volumes: no program stands still until they begin
	sweepEvery = time.Minute
)

// controller is the service that makes and deletes entries.
type controller struct {
	spec.UnimplementedControllerServer
	Config
	store  store
	life   context.Context // of the jobs, which outlast their requests
	copies chan struct{}   // has an element for each copy in progress
	clones chan struct{}   // likewise, for copies into volumes; taken first
	wake   chan struct{}   // tells the sweeper that the trash has grown

	expanding claims // by volume
	syncs     syncs

	mu   sync.Mutex
	jobs map[jobKey]*job
}

type jobKey struct {
	in folder
	id string
}

// job makes an entry. A failed job stays until a request has got its error, or the sweeper comes.
type job struct {
	stop  context.CancelFunc
	cut   chan struct{} // closed once a snapshot has a note
	note  record
	done  chan struct{}
	err   error
	ended time.Time // zero while the job runs; guarded by controller.mu

	resumesCut bool // the sweeper has begun the job, for a note
}

func (j *job) announceCut(note record) {
	j.note = note
	close(j.cut)
}

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func newController(life context.Context, c Config, s store) *controller {
	return &controller{Config: c, store: s, life: life, copies: make(chan struct{}, maxCopies),
		clones: make(chan struct{}, maxClones), wake: make(chan struct{}, 1),
		syncs: syncs{turn: make(chan struct{}, 1)}, jobs: map[jobKey]*job{}}
}

func (c *controller) ControllerGetCapabilities(context.Context,
	*spec.ControllerGetCapabilitiesRequest) (*spec.ControllerGetCapabilitiesResponse, error) {
	answer := &spec.ControllerGetCapabilitiesResponse{}
	for _, t := range []spec.ControllerServiceCapability_RPC_Type{
		spec.ControllerServiceCapability_RPC_CREATE_DELETE_VOLUME,
		spec.ControllerServiceCapability_RPC_LIST_VOLUMES,
		spec.ControllerServiceCapability_RPC_GET_CAPACITY,
		spec.ControllerServiceCapability_RPC_CREATE_DELETE_SNAPSHOT,
		spec.ControllerServiceCapability_RPC_LIST_SNAPSHOTS,
		spec.ControllerServiceCapability_RPC_CLONE_VOLUME,
		spec.ControllerServiceCapability_RPC_EXPAND_VOLUME,
		spec.ControllerServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
	} {
		answer.Capabilities = append(answer.Capabilities, &spec.ControllerServiceCapability{
			Type: &spec.ControllerServiceCapability_Rpc{Rpc: &spec.ControllerServiceCapability_RPC{Type: t}}})
	}
	return answer, nil
}

// ensureEntry returns the entry of the order's name, and makes it if there is none. It may return
// the note of a snapshot that is cut. The caller checks that the entry fits the order.
func (c *controller) ensureEntry(ctx context.Context, o order) (entry, error) {
	key := jobKey{o.in, idForName(o.Name)}
	j, err := c.joinJob(key, o)
	if err != nil {
		return entry{}, err
	}
	select {
	case <-ctx.Done():
		return entry{}, ctx.Err()
	case <-j.done:
	case <-j.cut:
		if !isClosed(j.done) {
			return entry{record: j.note, id: key.id}, nil
		}
	}
	if j.err != nil {
		c.forgetJob(key, j)
		if c.isForDeletedCut(key, j) {
			return c.ensureEntry(ctx, o)
		}
		return entry{}, j.err
	}
	e, err := c.store.loadEntry(key.in, key.id)
	if isForeign(err) {
		return e, status.Error(codes.AlreadyExists, err.Error())
	}
	return e, retryableError(err)
}

// isForDeletedCut reports whether the sweeper began a job for a snapshot that is deleted by now.
// Its error says nothing about a new snapshot of that name.
func (c *controller) isForDeletedCut(key jobKey, j *job) bool {
	if !j.resumesCut {
		return false
	}
	_, err := c.store.loadWith(c.store.loadListed, key.in, key.id)
	return isMissing(err)
}

// retryableError marks an error after which the entry may exist. The code tells the caller to
// repeat its request even if it no longer wants the entry, so that it can delete it.
func retryableError(err error) error {
	if err == nil {
		return nil
	}
	return status.Error(codes.Unavailable, err.Error())
}

// joinJob returns the job for a key, and starts it if there is none.
func (c *controller) joinJob(key jobKey, o order) (*job, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if j := c.jobs[key]; j != nil {
		return j, nil
	}
	if len(c.jobs) >= maxJobs {
		return nil, status.Errorf(codes.Unavailable, "%d volumes and snapshots are in the making; ask again", maxJobs)
	}
	ctx, stop := context.WithCancel(c.life)
	j := &job{stop: stop, cut: make(chan struct{}), done: make(chan struct{}), resumesCut: o.Cut != ""}
	c.jobs[key], o.job = j, j
	go func() {
		defer close(j.done)
		defer stop()
		j.err = c.buildEntry(ctx, o)
		c.mu.Lock()
		defer c.mu.Unlock()
		if j.ended = time.Now(); j.err == nil {
			delete(c.jobs, key)
		}
	}()
	return j, nil
}

// removeEntry deletes an entry. The sweeper removes its files.
func (c *controller) removeEntry(ctx context.Context, in folder, id string) error {
	if id == "" {
		return missingFieldError(in.noun() + "_id")
	}
	err := c.endJob(ctx, jobKey{in, id})
	if err == nil && in == snapshots {
		err = c.abandonCut(ctx, id)
	}
	if err != nil {
		return err
	}
	found, err := c.store.moveToTrash(in, id)
	if found {
		_ = c.Fault.At("csi.trashed")
		c.Log.Info(in.noun()+" deleted", "id", id)
		wait.Wake(c.wake)
	}
	return err
}

// endJob forgets the job for a key. It stops the copy for a snapshot that is cut, and refuses while
// any other job runs.
func (c *controller) endJob(ctx context.Context, key jobKey) error {
	c.mu.Lock()
	j := c.jobs[key]
	running := j != nil && j.ended.IsZero()
	c.mu.Unlock()
	if running {
		if !isClosed(j.cut) {
			return inProgressError(key.in, key.id)
		}
		j.stop()
		select {
		case <-j.done:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	c.forgetJob(key, j)
	return nil
}

func (c *controller) forgetJob(key jobKey, j *job) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.jobs[key] == j {
		delete(c.jobs, key)
	}
}

func inProgressError(in folder, id string) error {
	return status.Errorf(codes.Aborted, "the %s %s is still in the making; ask again", in.noun(), id)
}

// runSweeper removes the trash, the drafts of dead drivers, and failed jobs that no request came
// for. It goes on with the snapshots that dead drivers have cut.
func (c *controller) runSweeper(ctx context.Context) {
	for {
		c.forgetJobs()
		for _, f := range []folder{trash, volumes, snapshots} {
			if err := c.sweepFolder(ctx, f); err != nil && ctx.Err() == nil {
				c.Log.Warn("leftovers stay until the next try", "err", err)
			}
		}
		select {
		case <-ctx.Done():
			return
		case <-c.wake:
		case <-time.After(sweepEvery):
		}
	}
}

func (c *controller) forgetJobs() {
	const keepFor = 10 * time.Minute // the longest pause of Kubernetes between two tries is 5 minutes
	c.mu.Lock()
	defer c.mu.Unlock()
	for key, j := range c.jobs {
		if !j.ended.IsZero() && time.Since(j.ended) > keepFor {
			delete(c.jobs, key)
		}
	}
}

func (c *controller) sweepFolder(ctx context.Context, f folder) error {
	d, err := c.store.openDir(string(f))
	if errors.Is(err, unix.ENOENT) {
		return nil
	} else if err != nil {
		return err
	}
	defer d.Close()
	names, err := d.Names()
	for _, name := range names {
		if id, isDraft := treecopy.DraftFor(name); f != trash && isDraft && validID(id) {
			err = errors.Join(err, c.removeDraft(ctx, d, id))
		} else if id, isNote := parseNoteName(name); f == snapshots && isNote {
			err = errors.Join(err, c.finishCut(d, id))
		} else if f == trash && trashedName.MatchString(name) {
			// another controller may remove the same files
			if failed := d.Remove(name); !errors.Is(failed, os.ErrNotExist) && !errors.Is(failed, unix.ESTALE) {
				err = errors.Join(err, failed)
			}
		}
	}
	return err
}

// removeDraft removes the draft of an entry, unless its maker still has the lock.
func (c *controller) removeDraft(ctx context.Context, in *treecopy.Dir, id string) error {
	draft, err := tryBeginDraft(ctx, in, id)
	if errors.Is(err, unix.EEXIST) || errors.Is(err, context.DeadlineExceeded) {
		return nil
	} else if err != nil {
		return err
	}
	return c.discardDraft(ctx, in, id, draft, c.store.mayHaveNote(in, id))
}

// tryBeginDraft begins a draft, which removes the leftovers. It waits a second at most for the
// lock.
func tryBeginDraft(ctx context.Context, in *treecopy.Dir, id string) (*treecopy.Draft, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	return in.Draft(ctx, id, nil)
}
