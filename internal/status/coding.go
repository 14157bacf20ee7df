package status

// Coding describes erasure coding, as of the leader's last pass over the chunks.
type Coding struct {
	Setting string `json:"setting"`        // "on" or "off"
	Code    string `json:"code,omitempty"` // for the next chunks, such as "4+1"; "": the cluster allows none
	// Hindrance says why the leader converts no chunks now, and Remedy how to change that.
	Hindrance string `json:"hindrance,omitempty"`
	Remedy    string `json:"remedy,omitempty"`
	// Counted is false until the leader has passed over all chunks once. All figures are 0 then.
	Counted bool `json:"counted"`

	Chunks uint64 `json:"chunks"` // chunks that are stored as shards
	Bytes  uint64 `json:"bytes"`  // the length of these chunks
	Stored uint64 `json:"stored"` // the bytes that their shards take on the disks
	Freed  uint64 `json:"freed"`  // the bytes that whole replicas would take beyond that
	// Left is the length of the chunks that are due for conversion, to shards or back to replicas.
	Left    uint64    `json:"left"`
	Uncoded []Uncoded `json:"uncoded"` // the chunks that stay whole although Setting is "on"
}

// On reports whether the setting is "on".
func (c *Coding) On() bool { return c.Setting == "on" }

// HasShards reports whether chunks are stored as shards, or may be before the next pass ends. The
// number of a chunk's replicas then says nothing about its safety.
func (c *Coding) HasShards() bool { return c.Chunks > 0 || c.Left > 0 || c.On() && !c.Counted }

// Uncoded counts the chunks that stay whole for one reason.
type Uncoded struct {
	Why    string `json:"why"` // one of the constants below
	Chunks uint64 `json:"chunks"`
	Bytes  uint64 `json:"bytes"`
}

// The values of Uncoded.Why.
const (
	UncodedYoung   = "young"   // the chunk is open, or was closed less than coding-after ago
	UncodedSmall   = "small"   // the chunk is too small, and no mount has merged it with others yet
	UncodedGarbage = "garbage" // the chunk is mostly garbage, and waits for compaction
	UncodedCluster = "cluster" // the cluster allows no code: see Coding.Hindrance
)
