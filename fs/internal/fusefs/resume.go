package fusefs

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"time"
	"unsafe"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"lcfs/fs/internal/ops"
	"lcfs/fs/internal/snapshotfs"
	"lcfs/internal/handover"
	"lcfs/pkg/fields"
	"lcfs/pkg/lcfs"
)

// The words of a handover.Mount. Its body has the mount point and the device number.
const (
	mountLongSetxattr = iota
	mountMapsDirect
	mountDebug
	mountDirSync
	mountIdmapped
	mountTop
)

// aloneFor is how long a waiting request keeps later ones from starting after a fault.
const aloneFor = 100 * time.Millisecond

// shareWithHolder records a new mount, and gives its descriptor to the holder.
func (s *Server) shareWithHolder(cfg Config) error {
	if cfg.Holder == nil {
		return nil
	}
	if s.conn.top != lcfs.RootIno {
		cfg.Shared.Require(handover.TopLayout)
	}
	cfg.Shared.Put(handover.Mount, fields.AppendBytes(fields.AppendBytes(nil, s.dir), s.dev),
		handover.Flag(s.conn.longSetxattr), handover.Flag(s.conn.mapsDirect), handover.Flag(cfg.Debug),
		handover.Flag(s.fs.dirSync), handover.Flag(s.conn.idmapped), uint64(s.conn.top))
	return cfg.Holder.Keep(handover.Kernel, s.conn.fd)
}

// Inherit takes over the mount of the previous process, whose descriptor of /dev/fuse is fd. It
// opens the handles again, and sends no request to the masters. Call it after all other parts of
// the volume have inherited their records, and before the session says hello. Then call Resume.
func Inherit(vol *ops.Volume, snapshots *snapshotfs.Tree, fd int, cfg Config) (*Server, error) {
	record := cfg.Shared.Latest(handover.Mount)
	r := fields.Read(record.Body())
	dir, dev := string(r.Bytes()), string(r.Bytes())
	if !r.Done() {
		return nil, errors.New("the record of the mount is damaged")
	}
	cfg.Top = lcfs.Ino(record.Word(mountTop))
	c, err := newConn(fd, cfg)
	if err != nil {
		return nil, err
	}
	c.longSetxattr, c.mapsDirect = record.Word(mountLongSetxattr) != 0, record.Word(mountMapsDirect) != 0
	c.idmapped, cfg.Debug = record.Word(mountIdmapped) != 0, record.Word(mountDebug) != 0
	for i := range c.receivers.last {
		c.receivers.last[i].Store(several)
	}
	s := newServer(c, trees{vol, snapshots}, dir, dev, cfg)
	s.fs.dirSync = record.Word(mountDirSync) != 0
	open, handles := c.inheritRequests(), s.fs.files.handles
	isOpen := func(unique uint64) bool { return open[unique] != nil }
	for _, unique := range slices.Sorted(maps.Keys(open)) {
		in := open[unique]
		in.note = cfg.Shared.Note(unique)
		if in.held.Ino, _ = in.note.Change(); in.held.Ino != 0 {
			vol.Reopen(&in.held)
		}
		if h := in.header(); h.Opcode == opRelease || h.Opcode == opReleaseDir {
			// the handle may be gone already, and no other may get its number
			handles.last = max(handles.last, (*fuse.ReleaseIn)(unsafe.Pointer(h)).Fh)
		}
		s.inherited = append(s.inherited, in)
	}
	cfg.Shared.EndNotes(isOpen)
	handles.inherit(vol, isOpen)
	s.fs.owners.inherit()
	s.fs.latest.inherit()
	s.fs.cutOff.inherit()
	return s, nil
}

// Top returns the directory at the mount point.
func (s *Server) Top() lcfs.Ino { return s.conn.top }

// inheritedRequest is a request that the previous process has read and not answered.
type inheritedRequest struct {
	record handover.Record
	in     []byte
	note   *handover.Note
	// the inode of the request's change. It stays open until the answer, as it may have no name.
	held ops.File
}

func (in *inheritedRequest) header() *fuse.InHeader {
	return (*fuse.InHeader)(unsafe.Pointer(&in.in[0]))
}

// inheritRequests returns the open requests by their numbers, and drops all other buffers.
func (c *conn) inheritRequests() map[uint64]*inheritedRequest {
	open := map[uint64]*inheritedRequest{}
	records := c.buffers.shared.Inherited(handover.Request)
	// A request may be in two records, and the copy into the smaller one may be unfinished.
	slices.SortFunc(records, func(a, b handover.Record) int { return cmp.Compare(len(b.Body()), len(a.Body())) })
	for _, r := range records {
		in := &inheritedRequest{record: r, in: r.Body()[min(r.Word(0), uint64(len(r.Body()))):]}
		if len(in.in) >= shortRequest {
			if h := in.header(); expectsAnswer(h.Opcode) && open[h.Unique] == nil {
				c.order.all.Store(max(c.order.all.Load(), h.Unique+2))
				if c.isUnanswered(h.Unique) {
					open[h.Unique] = in
					continue
				}
			}
		}
		r.Drop()
	}
	return open
}

// expectsAnswer is false for requests whose numbers the kernel does not track. Opcode 0 is an
// unused buffer.
func expectsAnswer(opcode uint32) bool {
	return !slices.Contains([]uint32{0, opForget, opBatchForget, opInterrupt, opNotifyReply}, opcode)
}

// isUnanswered asks the kernel whether a request still waits for its answer. If the request was
// interrupted, the kernel sends the INTERRUPT again; the previous process may have read the first
// one.
func (c *conn) isUnanswered(unique uint64) bool {
	err := c.askForInterrupt(unique)
	return err == nil || err == unix.EINVAL
}

// askForInterrupt asks the kernel to repeat a request's interrupt, whose number is odd. The error
// is EINVAL if the request is open and not interrupted. See fuse_dev_do_write.
func (c *conn) askForInterrupt(unique uint64) error {
	return c.writeStatus(unique|1, unix.EAGAIN)
}

// Resume begins to serve an inherited mount, with the requests that are open. fault says that the
// previous process failed by itself.
//
// Each request starts when the one before it is answered or waits. After a fault, a record names
// the request that is running. If this process fails by itself too, the next one answers that
// request with EIO.
func (s *Server) Resume(fault bool) {
	c := s.conn
	guilty := map[uint64]bool{}
	suspects := c.buffers.shared.Inherited(handover.Suspect)
	for _, r := range suspects {
		guilty[r.Word(0)] = fault
	}
	s.readMissingState()
	s.run(func() {
		for _, in := range s.inherited {
			if h := in.header(); guilty[h.Unique] {
				c.log.Error("a request has made the process fail twice, and gets EIO",
					"opcode", h.Opcode, "ino", h.NodeId, "pid", h.Pid)
				s.runInherited(in, nil, failWithEIO)
			}
		}
		for i := range suspects {
			suspects[i].Drop()
		}
		for _, in := range s.inherited {
			if in.record.Exists() {
				s.startInherited(in, fault)
			}
		}
		s.inherited = nil
	})
}

// startInherited runs an inherited request in a goroutine, and returns when the next one may start.
func (s *Server) startInherited(in *inheritedRequest, fault bool) {
	c, unique := s.conn, in.header().Unique
	blame := func() (r handover.Record) {
		if fault {
			r = c.buffers.shared.Put(handover.Suspect, nil, unique)
		}
		return r
	}
	suspect := blame()
	defer suspect.Drop()
	done, waits := make(chan struct{}), make(chan struct{})
	c.running.Go(func() {
		answered := false
		defer func() {
			if !answered { // a panic, perhaps long after startInherited has returned
				blame()
			}
		}()
		s.runInherited(in, waits, s.handleUnlessRefused)
		answered = true
		close(done)
	})
	select {
	case <-done:
		return
	case <-waits:
	case <-time.After(time.Second): // the request waits without calling Done
	}
	if fault {
		select {
		case <-done:
		case <-time.After(aloneFor):
		}
	}
}

func failWithEIO(r *request) fuse.Status {
	r.addToTally(fuse.EIO)
	return fuse.EIO
}

// runInherited handles an inherited request with do, and answers it. It closes waits, if that is
// not nil, when the request begins to wait.
func (s *Server) runInherited(in *inheritedRequest, waits chan struct{}, do func(*request) fuse.Status) {
	c := s.conn
	r := c.getRequest()
	r.in, r.spareBuffer = in.in, nil
	c.beginCall(r)
	r.note, r.begunToWait, r.mayBeDone = in.note, waits, in.held.Ino != 0
	if r.mayBeDone {
		_ = r.guard.BeginChange() // a new call is not interrupted
	}
	c.readers.Add(1) // conn.beginWait takes the request for a reader's
	if settled := s.fs.vol.Settled(); settled != nil && r.mayBeDone {
		r.Done()
		select {
		case <-settled:
		case <-c.lost:
		}
	}
	if in.note.IsUnknown() {
		do = failWithEIO
	}
	r.answer(do(r))
	in.note.End()
	in.record.Drop()
	if in.held.Ino != 0 {
		s.fs.vol.Release(in.held.Ino)
	}
	if r.hasWaited() {
		c.endWait(r.call)
	} else {
		c.readers.Add(-1)
	}
	r.call = &call{}
	c.putRequest(r)
}
