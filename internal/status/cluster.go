package status

import (
	"slices"
	"strings"
	"time"

	"lcfs/pkg/lcfs"
)

// The levels of health.
const (
	Healthy     = "HEALTHY"
	Degraded    = "DEGRADED"    // a part has failed, or chunks have too few replicas
	AtRisk      = "AT RISK"     // one more failure may lose data or stop the cluster
	Unavailable = "UNAVAILABLE" // no master leads, or chunks have no live replica
)

// Severity ranks a level of health: 0 for Healthy up to 3 for Unavailable.
func Severity(health string) int {
	return slices.Index([]string{Healthy, Degraded, AtRisk, Unavailable}, health)
}

// Cluster is the condition of a cluster at one moment. `lcfs status --json` prints it.
type Cluster struct {
	Health       string        `json:"health"`
	Masters      []Master      `json:"masters"`
	Chunkservers []Chunkserver `json:"chunkservers"`
	Chunks       Chunks        `json:"chunks"`
	Contents     *Contents     `json:"contents,omitempty"` // nil: unknown
	Space        *Space        `json:"space,omitempty"`    // nil: unknown
	Stored       *Stored       `json:"stored,omitempty"`   // nil: unknown
	Repair       Repair        `json:"recopies"`
	Balance      Balance       `json:"balance"`
	Coding       Coding        `json:"coding"`
	Zones        []Zone        `json:"zones,omitempty"`   // by name; none if the cluster has only one
	Watchers     []Watcher     `json:"watchers,omitzero"` // by server; nil: no leader of 0.6 or later
	Snapshots    Snapshots     `json:"snapshots"`
	Backups      Backups       `json:"backups"`
	Offsite      []Offsite     `json:"offsite"`
	Projects     []Project     `json:"projects"`
	Mounts       []Mount       `json:"sessions"`
	KeyRenewal   *KeyRenewal   `json:"key_renewal,omitempty"`
	Upgrade      *Upgrade      `json:"upgrade,omitempty"` // nil: no process needs a restart
	Reasons      []Reason      `json:"reasons"`           // the worst first
	// IsLocal says that the cluster is a local volume, whose chunks have one replica.
	IsLocal bool `json:"local,omitempty"`
	// Leaderless is set if the answer comes from a master that cannot ask a leader.
	Leaderless *Leaderless `json:"without_leader,omitempty"`
	// ServerClients lacks the clients that are shut out.
	ServerClients []ServerClient `json:"server_clients,omitempty"`
	Volumes       []Volume       `json:"volumes,omitempty"` // by name
	// OnlyVolume names the further volume whose member has asked. Of the rest of the cluster, such
	// a status has only Health.
	OnlyVolume string `json:"only_volume,omitempty"`
	// Partial says that a client of the first volume has asked, and further volumes are left out.
	Partial bool `json:"partial,omitempty"`
	// VolumesHidden tells a member of the first volume that the status leaves further volumes out.
	VolumesHidden bool `json:"volumes_hidden,omitempty"`

	LeftMasters []lcfs.ServerID `json:"-"` // a chunkserver that has left stays in Chunkservers
	ShutOut     []lcfs.ServerID `json:"-"` // clients
}

// Leaderless marks the status of a master that cannot ask a leader. That master has probed the
// other masters, but knows nothing current about chunkservers, replicas and mounts.
type Leaderless struct {
	Master lcfs.ServerID `json:"master"`
	// Since is when the master last knew a leader; nil: not since its start.
	Since *time.Time `json:"since,omitempty"`
	// IsReplaced says that a restore has replaced the master, which reports nothing else.
	IsReplaced bool `json:"replaced,omitempty"`
}

// New returns a Cluster with empty lists, since programs loop over them and JSON's null is no list.
func New() *Cluster {
	return &Cluster{Masters: []Master{}, Chunkservers: []Chunkserver{}, Mounts: []Mount{}, Reasons: []Reason{},
		Chunks: Chunks{ByReplicas: []uint64{}}, Repair: Repair{Waits: []Wait{}}, Projects: []Project{},
		Coding: Coding{Uncoded: []Uncoded{}}, Balance: Balance{From: []lcfs.ServerID{}, To: []lcfs.ServerID{}},
		Offsite: []Offsite{}}
}

// Leader returns the name of the master that leads, or "".
func (c *Cluster) Leader() lcfs.ServerID {
	for _, m := range c.Masters {
		if m.Leader {
			return m.ID
		}
	}
	return ""
}

// FindAbsentServers returns the members that do not work now, and so report nothing.
func (c *Cluster) FindAbsentServers() map[lcfs.ServerID]bool {
	absent := map[lcfs.ServerID]bool{}
	for _, m := range c.Masters {
		if !m.Alive {
			absent[m.ID] = true
		}
	}
	for _, s := range c.Chunkservers {
		if s.State == Dead || s.State == Suspect || s.State == Unknown {
			absent[s.ID] = true
		}
	}
	return absent
}

// Chunks counts the chunks of the volume.
type Chunks struct {
	// ByReplicas counts the chunks with 0, 1, 2 … readable replicas. The last element includes
	// chunks with more. For a chunk with shards the index is 1 + the number of servers that it can
	// lose.
	ByReplicas      []uint64 `json:"by_copies"`
	Wanted          int      `json:"wanted_copies"`
	Total           uint64   `json:"total"`
	Healthy         uint64   `json:"healthy"`
	UnderReplicated uint64   `json:"under_replicated"`
	Damaged         uint64   `json:"damaged"` // on all replicas
	// Raised is the part of UnderReplicated that only wants more replicas than before. These chunks
	// do not count in the health, as their repair is not overdue.
	Raised uint64 `json:"raised,omitempty"`
	// Unknown says that the live replicas cannot be counted now. ByReplicas is empty then,
	// and Healthy is 0; UnderReplicated has the last known number.
	Unknown bool `json:"unknown"`
	// Groups splits ByReplicas by the number of replicas that the chunks want, in ascending order.
	// It is empty unless projects make some chunks want another number than Wanted.
	Groups []ChunkGroup `json:"by_wanted_copies,omitempty"`
}

// ChunkGroup counts the chunks that want one number of replicas.
type ChunkGroup struct {
	Wanted     int      `json:"wanted_copies"`
	ByReplicas []uint64 `json:"by_copies"`
}

// ByWanted returns Groups, or the one group that has all chunks.
func (c *Chunks) ByWanted() []ChunkGroup {
	if len(c.Groups) > 0 {
		return c.Groups
	}
	return []ChunkGroup{{c.Wanted, c.ByReplicas}}
}

// Forget marks the numbers of replicas as unknown.
func (c *Chunks) Forget() { c.ByReplicas, c.Groups, c.Healthy, c.Unknown = []uint64{}, nil, 0, true }

// Contents is what the first volume holds at present, without its snapshots.
type Contents struct {
	Files uint64 `json:"files"` // with directories and links
	Bytes uint64 `json:"bytes"` // without holes and replicas; files that share bytes count them each
	Saved int64  `json:"saved"` // of Bytes, by compression
	Room         // only beside further volumes
}

// Space is the room for new data.
type Space struct {
	Free uint64 `json:"free"` // bytes that programs can still write, each with Replicas replicas
	// Replicas is the wanted number, or the number of usable chunkservers if that is less.
	Replicas int `json:"copies"`
}

// Repair is the progress of the copies that replace missing replicas.
type Repair struct {
	Running       int    `json:"running"` // copies on all chunkservers, including those of rebalancing
	Queued        uint64 `json:"queued"`
	VerifiedBytes uint64 `json:"verified_bytes_total"`

	Chunks  int64  `json:"left_chunks"` // chunks that lack a replica for which a server exists
	Bytes   int64  `json:"left_bytes"`
	Rate    uint64 `json:"bytes_per_second"` // 0: unknown
	Seconds int64  `json:"seconds_left"`     // 0: unknown, or some chunks wait for more than their turn
	Waits   []Wait `json:"waits"`
}

// Wait says why some chunks are not being repaired.
type Wait struct {
	Chunks int64  `json:"chunks"`
	Why    string `json:"why"`
}

// Balance is the progress of rebalancing, which makes all chunkservers equally full.
type Balance struct {
	Setting string          `json:"setting"`
	Moving  int             `json:"moving"` // chunks
	From    []lcfs.ServerID `json:"from"`
	To      []lcfs.ServerID `json:"to"`
	Bytes   int64           `json:"left_bytes"`   // an estimate
	Seconds int64           `json:"seconds_left"` // 0: unknown
}

// Zone is the condition of one zone.
type Zone struct {
	Name string `json:"name"`
	// Chunks and Bytes count the chunks that want several replicas, and have all in this zone.
	Chunks  uint64 `json:"only_here_chunks"`
	Bytes   uint64 `json:"only_here_bytes"`
	Counted bool   `json:"counted"`  // false: a chunkserver or room has come since the last count
	HasRoom bool   `json:"has_room"` // for the chunks that lie only in another zone
	Full    bool   `json:"full"`     // chunkservers work there, but none has that room
	// Exposure is nil while the replicas of a chunkserver are in doubt, and until the next count.
	Exposure *Exposure `json:"exposure,omitempty"`
}

// Describe names the zone in a sentence.
func (z Zone) Describe() string {
	if z.Name == "" {
		return "the zone without a name"
	}
	return "zone " + z.Name
}

// Exposure says what a fire would cost, by the lengths of the chunks of files and snapshots. Only
// live chunkservers count.
type Exposure struct {
	LostWithZone uint64    `json:"lost_with_zone_bytes"` // cannot be read without the zone
	Lacks        uint64    `json:"lacks_bytes"`          // cannot be read from the zone alone
	Owed         uint64    `json:"-"`                    // the part of Lacks that wants several replicas, and can be read
	At           time.Time `json:"counted_at"`
}

// The states of a Watcher.
const (
	Watching = "watching"
	Failing  = "failing" // its last message was not delivered
	Silent   = "silent"  // it has not asked for the status for some minutes
)

// Watcher is the process of 'lcfs notify' on the machine of a server.
type Watcher struct {
	Server lcfs.ServerID `json:"server"`
	State  string        `json:"state"`
	// LacksProgram says that the watcher is Failing, as its command names a missing program.
	LacksProgram bool `json:"lacks_program,omitempty"`
	// IsRemembered says that the watcher tells the masters when it is turned off, so they can miss
	// it.
	IsRemembered bool `json:"-"`
}

// JoinIDs lists the names of servers with commas.
func JoinIDs(servers []lcfs.ServerID) string {
	all := make([]string, len(servers))
	for i, id := range servers {
		all[i] = string(id)
	}
	return strings.Join(all, ", ")
}

// Snapshots sums up the snapshots of the volume.
type Snapshots struct {
	Total int   `json:"total"`
	Bytes int64 `json:"bytes"` // in chunks that only snapshots use
	// Garbage counts the bytes that no file or snapshot uses, in chunks that are worth compacting
	// and that snapshots keep.
	Garbage int64 `json:"garbage"`
	// Yielded counts the snapshots that this leader deleted early because disks were full. It is 0
	// a day after the last deletion.
	Yielded int `json:"yielded"`
	// Temporary counts the snapshots that belong to a session. Bytes includes them; Total does not.
	Temporary int `json:"temporary,omitempty"`
	// Recent counts the snapshots of the last minutes with changes. Bytes includes RecentBytes;
	// Total does not include Recent.
	Recent      int   `json:"recent,omitempty"`
	RecentBytes int64 `json:"recent_bytes,omitempty"`
	// RecentGarbage is Garbage for the chunks that go with the recent snapshots.
	RecentGarbage int64 `json:"recent_garbage,omitempty"`
	// RecentYield says that the recent snapshots give way, as room is short.
	RecentYield bool `json:"recent_yield,omitempty"`
	// Protected counts the scheduled snapshots that the setting protect covers.
	Protected int `json:"protected,omitempty"`
	// ShortOfSpace says that disks are nearly full, and that protected snapshots stay nevertheless.
	ShortOfSpace bool `json:"short_of_space,omitempty"`
}

// RemedyForProtected is the remedy for Snapshots.ShortOfSpace. Its order matters: an intruder may
// have filled the disks in order to have the snapshots deleted.
const RemedyForProtected = "add a disk or a chunkserver; or first restore any damaged files, then delete " +
	"needless files and the snapshots that have them, or run 'lcfs set protect=0'"

// KeyRenewal is the progress of sealing all metadata with a new key of the volume. It exists while
// mounts still accept records and names that are sealed with an older key.
type KeyRenewal struct {
	Epoch  uint32 `json:"epoch"`  // of the present key
	Looked uint64 `json:"looked"` // inodes that this pass has sealed again or found up to date
	Inodes uint64 `json:"inodes"`
	Behind uint32 `json:"behind"` // absent mounts that may still send rows sealed with an old key
	Waits  bool   `json:"waits"`  // for a mount on the machine that made the volume
}
