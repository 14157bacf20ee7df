package local

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"lcfs/internal/status"
	"lcfs/master/internal/datadir"
	"lcfs/master/internal/state"
	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/version"
	"lcfs/pkg/wire"
)

const (
	// AskTimeout is the time that another master has to answer Ask.
	AskTimeout   = 5 * time.Second
	probeTimeout = 500 * time.Millisecond // for a connection and its handshake
	// Masters that start together wait this long for one another's version, as none serves yet.
	versionTimeout = 2 * time.Second
)

// ProbeMasters describes all masters among rows. It connects to each other master to see whether
// that master is alive and which certificate it shows. For this master, it relies on what the
// others have reported. A master is Alive only if it does its work. It is Unreachable if it runs
// but accepts no connection, and Stalled if its port only accepts connections.
func (m *Master) ProbeMasters(ctx context.Context, leader lcfs.ServerID, rows []state.Server) []status.Master {
	votes := map[lcfs.ServerID]bool{}
	for _, member := range m.Node.Members() {
		votes[member.ID] = member.Voter
	}
	all := []status.Master{}
	for _, row := range rows {
		if row.Role != lcfs.RoleMaster || row.State == state.ServerLeft {
			continue
		}
		if leader == "" { // only a leader can record a new address
			row.Addr = m.book.findAddr(row)
		}
		all = append(all, status.Master{ID: row.ID, Addr: row.Addr, Leader: row.ID == leader, Votes: votes[row.ID]})
	}
	all = callAll(all, func(s status.Master) status.Master {
		s.Duplicate = m.Duplicate(s.ID)
		if s.ID != m.ID {
			m.probeMaster(ctx, &s)
			return s
		}
		s.Addr, s.Zone, s.Standby = m.Addr, m.Zone, m.Standby
		s.Unreachable = !m.Node.IsReachable() || leader == "" && m.search.isUnreachableByPeer()
		s.Alive, s.Disk, s.Parted, s.Version = !s.Unreachable, m.diskSpace(), m.Parted(), m.Version
		s.CannotStart, s.DiskStallSeconds = m.findStartProblem(), m.Node.DiskStallSeconds()
		s.BusyDisk = status.NewBusyDisk("", m.Node.DiskBusyPercent())
		s.Certificate = status.NewCertificate(m.Dir.Identity.Current().Cert.Leaf, nil)
		return s
	})
	running := 0
	for _, s := range all {
		if s.Alive {
			running++
		}
	}
	for i, s := range all {
		all[i].AwaitsThird = running < 3 && !s.Votes && m.AwaitsThird(s.ID)
	}
	return all
}

func (m *Master) probeMaster(ctx context.Context, other *status.Master) {
	if m.hasFoundRestored(other.ID) {
		other.Restored = true
		return
	}
	soon, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	raw, err := m.Network.Dial(soon, other.Addr)
	runs := func() bool { return m.search.hasCalled(other.ID) || m.Node.Hears(ctx, other.ID) }
	if err != nil {
		other.Unreachable = runs()
		return
	}
	defer raw.Close()
	conn := tls.Client(raw, m.Dir.Identity.ClientTLS(lcfs.RoleMaster, string(other.ID)))
	err = conn.HandshakeContext(soon)
	if lcfs.KindOf(err) == lcfs.Unauthenticated { // another server has the address
		other.Unreachable = runs()
		return
	}
	if err == nil {
		other.Certificate = status.NewCertificate(conn.ConnectionState().PeerCertificates[0], nil)
	}
	answers := err == nil || m.Node.HasHeard(other.ID) // a far or busy master needs more than probeTimeout
	other.Alive = answers && !m.Node.IsStalled(other.ID)
	other.Stalled = !other.Alive
}

func (m *Master) diskSpace() status.Disk {
	space := disk.SpaceOf(m.room.Of(m.Dir.Path))
	return status.Disk{Free: uint64(space.Free), Size: uint64(space.Capacity())}
}

// findStartProblem says why this master could not start again, or returns "". Its open files would
// go on taking writes.
func (m *Master) findStartProblem() string {
	if _, err := os.Stat(m.Dir.File(datadir.StateFile)); errors.Is(err, fs.ErrNotExist) {
		return "its file " + datadir.StateFile + " was deleted or unmounted"
	}
	log, err := os.ReadDir(m.Dir.File(datadir.LogDir))
	if errors.Is(err, fs.ErrNotExist) || (err == nil && len(log) == 0) {
		return "its log was deleted"
	}
	if st := m.room.Of(m.Dir.Path); st.Files > 0 && st.Ffree == 0 {
		return "its disk has no free inodes"
	}
	return ""
}

// DiskUse describes a master's disk, in bytes.
type DiskUse struct {
	Free      int64
	Own       int64 // of the state, the log with its snapshots, and the backups
	StateFile int64
}

// MeasureDisk describes this master's disk, and reports whether the filesystem tells its room.
func (m *Master) MeasureDisk() (u DiskUse, known bool) {
	const tries, noise = 3, 1 << 20
	space := m.diskSpace()
	for range tries { // a file that comes or goes meanwhile would count twice, or not at all
		u = DiskUse{Free: int64(space.Free), StateFile: m.State.FileSize()}
		u.Own = u.StateFile + sumFiles(m.Dir.File(datadir.LogDir)) + sumFiles(m.Dir.File(datadir.BackupDir))
		if space = m.diskSpace(); max(u.Free-int64(space.Free), int64(space.Free)-u.Free) < noise {
			break
		}
	}
	return u, space.Size > 0
}

// sumFiles returns the bytes that the files below dir take on the disk.
func sumFiles(dir string) (sum int64) {
	entries, _ := os.ReadDir(dir) // a missing directory takes none
	for _, e := range entries {
		var st unix.Stat_t
		if path := filepath.Join(dir, e.Name()); e.IsDir() {
			sum += sumFiles(path)
		} else if unix.Lstat(path, &st) == nil {
			sum += st.Blocks * 512
		}
	}
	return sum
}

// Ask asks another master for its version and its condition.
func (m *Master) Ask(ctx context.Context, id lcfs.ServerID) (*wire.UnderstandsReply, error) {
	addr := m.MasterAddr(id)
	r, from, err := callAdmin(ctx, m, addr, AskTimeout, wire.AdminClient.Understands, &wire.UnderstandsRequest{})
	if err == nil && from != id {
		return nil, lcfs.Errorf("ask master", lcfs.Unavailable, "%s answers at %s, not %s", from, addr, id)
	}
	return r, err
}

// AskVersions returns the result of ProbeMasters with the versions of the masters that answer.
func (m *Master) AskVersions(ctx context.Context, probed []status.Master) []status.Master {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return callAll(probed, func(s status.Master) status.Master {
		if s.ID == m.ID || s.Leaf == nil { // a master that has not finished a handshake would cost the whole timeout
			return s
		}
		if r, err := m.Ask(ctx, s.ID); err == nil {
			s.Version = version.OfPeer(r.Build)
		}
		return s
	})
}

// CheckVersions refuses the other masters that answer with too old a version. Kind VersionMismatch.
func (m *Master) CheckVersions(ctx context.Context) error {
	const op = "start master"
	return cmp.Or(callAll(m.OtherMasters(), func(addr string) error {
		r, id, err := callAdmin(ctx, m, addr, versionTimeout, wire.AdminClient.Understands, &wire.UnderstandsRequest{})
		switch {
		case lcfs.KindOf(wire.FromStatus(err)) == lcfs.VersionMismatch: // the first release lacks the call
			return version.Check(op, "the master at "+addr, "")
		case err != nil:
			return nil
		}
		return version.Check(op, string(id), r.Build)
	})...)
}

// Answer returns this master's reply to Ask.
func (m *Master) Answer() *wire.UnderstandsReply {
	space, parted := m.diskSpace(), m.Parted()
	use, _ := m.MeasureDisk()
	r := &wire.UnderstandsReply{Newest: uint32(state.NewestVersion), SharedTokens: true,
		DiskFree: uint64(use.Free), DiskSize: space.Size,
		OwnBytes: uint64(use.Own), StateFileBytes: uint64(use.StateFile),
		Kept: parted.Kept, Parted: parted.Unkept, Host: status.ThisHost(), Build: m.Version,
		Now: time.Now().UnixNano(), CannotStart: m.findStartProblem(), DiskStallSeconds: m.Node.DiskStallSeconds(),
		Zone: m.Zone, Standby: m.Standby, CannotLead: m.State.IsFull() || parted.Unkept != "" || m.Node.HasLatelyCeded()}
	r.DiskBusyPercent = m.Node.DiskBusyPercent()
	_, r.Leads, _ = m.Node.Leader()
	if parted.Until != nil {
		r.KeptUntil = parted.Until.UnixNano()
	}
	return r
}

// ReadAnswer copies a master's reply to Ask into its description. r may be nil.
func ReadAnswer(s *status.Master, r *wire.UnderstandsReply) {
	s.Disk = status.Disk{Free: r.GetDiskFree(), Size: r.GetDiskSize()}
	s.Parted = status.Parted{Kept: r.GetKept(), Unkept: r.GetParted()}
	s.CannotStart, s.DiskStallSeconds = state.CleanText(r.GetCannotStart()), r.GetDiskStallSeconds()
	s.BusyDisk = status.NewBusyDisk("", r.GetDiskBusyPercent())
	s.Zone, s.Standby = state.CleanText(r.GetZone()), r.GetStandby()
	if r != nil {
		s.Version = version.OfPeer(r.Build)
	}
	if r.GetKeptUntil() != 0 {
		until := time.Unix(0, r.KeptUntil)
		s.Until = &until
	}
}
