package status

import (
	"crypto/x509"
	"encoding/json"
	"net"
	"time"

	"lcfs/pkg/lcfs"
)

// Master is the condition of one master.
type Master struct {
	ID        lcfs.ServerID `json:"id"`
	Addr      string        `json:"addr"`
	Host      string        `json:"host"` // name of the machine on which the master ran last; "": unknown
	Leader    bool          `json:"leader"`
	Alive     bool          `json:"alive"`
	Votes     bool          `json:"votes"` // false: the master only follows, or has never run
	Duplicate *Duplicate    `json:"duplicate,omitempty"`
	// AwaitsThird marks a second master that gets its vote together with a third.
	AwaitsThird bool `json:"awaits_third,omitempty"`
	// Unreachable says that the master runs, but connections to Addr fail. Alive is false then.
	Unreachable bool `json:"unreachable"`
	// Stalled says that Addr accepts connections, but the master does not answer there, or stores
	// no changes. Alive is false then.
	Stalled bool `json:"stalled,omitempty"`
	// DiskStallSeconds is like DiskWarning.StallSeconds, for the disk of the master's log.
	DiskStallSeconds uint32 `json:"disk_stall_seconds,omitempty"`
	// BusyDisk is about the disk of the master's log, and has no directory.
	BusyDisk *BusyDisk `json:"busy_disk,omitempty"`
	// CannotStart says why the master, which runs, could not start again.
	CannotStart string `json:"cannot_start,omitempty"`
	// Restored says that a master from a later restore answers at Addr. Alive is false then.
	Restored bool `json:"restored,omitempty"`

	Zone    string `json:"zone,omitempty"`
	Standby bool   `json:"standby,omitempty"`
	// Behind is the age in seconds of the oldest change that the master may lack; nil: unknown.
	Behind *float64 `json:"behind_s,omitempty"`
	Build
	Disk
	Parted
	Certificate
}

// MayRun reports whether the master's process may exist, whether or not it works.
func (m *Master) MayRun() bool { return m.Alive || m.Unreachable || m.Stalled }

// Port returns the port of the master's address.
func (m *Master) Port() string {
	_, port, _ := net.SplitHostPort(m.Addr) // "" for a master that has never run
	return port
}

// UnmarshalJSON reads a Master. Early releases do not report "votes"; their masters count as
// voters.
func (m *Master) UnmarshalJSON(b []byte) error {
	type fields Master
	m.Votes = true
	return json.Unmarshal(b, (*fields)(m))
}

// Disk is the space on the disk of a master's data directory, in bytes. The zero value means
// unknown.
type Disk struct {
	Free uint64 `json:"disk_free"`
	Size uint64 `json:"disk_size"`
}

// Parted describes changes that a master has, or had, and that the other masters lack.
type Parted struct {
	Kept  string     `json:"kept_state,omitempty"` // the newest file that holds such changes
	Until *time.Time `json:"kept_until,omitempty"` // time of the last change in that file
	// Unkept is set while the master's state differs. It says why no file holds the changes yet.
	Unkept string `json:"-"`
}

// The states of a Chunkserver.
const (
	Alive    = "alive"
	Suspect  = "suspect" // alive in the log, but silent
	Unknown  = "unknown" // no master leads, or a new leader has not heard from the server yet
	Draining = "draining"
	Dead     = "dead"
	Left     = "left" // for good
)

// Chunkserver is the condition of one chunkserver.
type Chunkserver struct {
	ID          lcfs.ServerID `json:"id"`
	State       string        `json:"state"`
	Addr        string        `json:"addr"`
	Host        string        `json:"host"` // name of the machine on which the server ran last; "": unknown
	Zone        string        `json:"zone"`
	Chunks      uint64        `json:"chunks"`
	Used        uint64        `json:"used"`
	Capacity    uint64        `json:"capacity"`
	Full        bool          `json:"full,omitempty"` // the server has no room for another chunk
	FailedDisks uint32        `json:"failed_disks"`   // disks that take no new data
	Trouble     string        `json:"trouble"`        // names the failed disks that may recover by themselves
	Sick        []SickDisk    `json:"sick_disks"`     // the failed disks
	Unreached   *Unreached    `json:"unreached,omitempty"`
	Duplicate   *Duplicate    `json:"duplicate,omitempty"`
	Fast        *FastDisks    `json:"fast_disks,omitempty"`
	Overdue     *OverdueScrub `json:"overdue_scrub,omitempty"`
	Quarantined uint64        `json:"quarantined,omitempty"` // bytes of Used that are in quarantine
	Warnings    []DiskWarning `json:"disk_warnings,omitempty"`
	BusyDisk    *BusyDisk     `json:"busy_disk,omitempty"` // the busiest one
	Build
	Certificate

	NeverServed bool   `json:"-"` // the server has joined and never attached; its State is Dead
	Astray      bool   `json:"-"` // its port answered the last probe, but it has never attached to this leader
	Reported    bool   `json:"-"` // the server has reported its disks to this leader
	Unfit       bool   `json:"-"` // the server gets no new chunk, as it or its disks do not work
	Leaving     bool   `json:"-"` // a drain is under way, whatever the State
	Silence     string `json:"-"` // the result of the leader's last probe, if that failed

	Refusal *Refusal `json:"-"` // the server runs, and does not attach; its State is Dead

	PortsJudged  bool   `json:"-"` // the server has run long enough for Unreached to count
	WasUnreached bool   `json:"-"` // the last recorded judgement, if PortsJudged is false
	ClosedGossip string `json:"-"` // HOST:PORT of its gossip, if the leader cannot connect to it
}

// Refusal says that a chunkserver or the leader refuses the other.
type Refusal struct {
	Why       string // a sentence without its subject, the chunkserver
	Remedy    string
	NeedsAddr bool // the server obeys this leader only if its settings name the leader's address
}

// FastDisks describes the working fast disks of a chunkserver together.
type FastDisks struct {
	Used     uint64 `json:"used"`
	Capacity uint64 `json:"capacity"`
	Reach    uint64 `json:"reach_seconds"` // the age of the replica that leaves them next; 0: they have none
}

// OverdueScrub is the disk of a chunkserver whose scrub is furthest behind.
type OverdueScrub struct {
	Dir string `json:"dir"`
	Age uint64 `json:"age_seconds"` // of its oldest check
}

// SickDisk is a disk of a chunkserver that takes no new data.
type SickDisk struct {
	Dir     string `json:"dir"`
	Failed  bool   `json:"failed"`            // the disk stays out until the operator repairs it
	Missing bool   `json:"missing,omitempty"` // Failed, because the server has started without the disk
	Why     string `json:"why"`
}

// DiskWarning is about a disk of a chunkserver that has not failed.
type DiskWarning struct {
	Dir  string `json:"dir"`
	Full bool   `json:"full,omitempty"` // the disk has no room for another chunk
	// Damaged counts the replicas that were found damaged there. It is 0 a day after the last one.
	Damaged uint64 `json:"damaged,omitempty"`
	// StallSeconds is the time that stalls have taken in the last two minutes. It is 0 unless the
	// disk stalls again and again.
	StallSeconds uint32 `json:"stall_seconds,omitempty"`
}

// Certificate is the last certificate that a server or mount has shown to the leader. The zero
// value means that the leader has seen none.
type Certificate struct {
	Ends *time.Time        `json:"certificate_ends,omitempty"`
	Leaf *x509.Certificate `json:"-"`
	// Fingerprints has every certificate that the holder has shown or received since it connected.
	Fingerprints [][32]byte `json:"-"`
}

// NewCertificate describes leaf.
func NewCertificate(leaf *x509.Certificate, fingerprints [][32]byte) Certificate {
	return Certificate{&leaf.NotAfter, leaf, fingerprints}
}

// Holder is a server or a machine with mounts, as the holder of a certificate.
type Holder struct {
	Certificate
	Server lcfs.ServerID // "" for a machine with mounts
	Name   string        // for messages
}

// Holders lists all members of the cluster that hold a certificate.
func (c *Cluster) Holders() (all []Holder) {
	for _, m := range c.Masters {
		all = append(all, Holder{m.Certificate, m.ID, string(m.ID)})
	}
	for _, s := range c.Chunkservers {
		if s.State != Left {
			all = append(all, Holder{s.Certificate, s.ID, string(s.ID)})
		}
	}
	listed := map[string]bool{} // a machine has one certificate for all its mounts
	for _, m := range c.Mounts {
		if !listed[m.Client] {
			name := "the mount " + m.MountPoint + " on " + m.Host
			if m.Volume != "" {
				name += " (volume " + m.Volume + ")"
			}
			all = append(all, Holder{m.Certificate, "", name})
		}
		listed[m.Client] = true
	}
	return all
}
