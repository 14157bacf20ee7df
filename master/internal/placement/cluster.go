package placement

import (
	"lcfs/master/internal/state"
	"lcfs/pkg/erasure"
	"lcfs/pkg/lcfs"
)

// Cluster holds the settings and the servers that Plan needs. A server that is being drained is
// not part of it, so its replicas count nothing.
type Cluster struct {
	Replicas int  // the setting: a chunk should survive the loss of Replicas-1 servers
	Wanted   int  // Replicas, or fewer if the present servers are fewer; at least 1
	Coding   bool // the setting

	// For a chunk with another rule than the setting: see With.
	MinReplicas int // the setting
	Present     int // servers that can take orders

	// Servers are the live servers. A server that cannot take orders now is Suspect.
	Servers []Server
	// Zones has the zone of each chunkserver, dead ones included.
	Zones []string
}

// Asks returns the number of replicas that a rule asks for.
func (cl *Cluster) Asks(r state.Rule) int {
	return r.Replicas(state.Settings{Replicas: uint8(cl.Replicas), MinReplicas: uint8(cl.MinReplicas)})
}

// With returns the cluster as the chunks with a rule see it: Replicas and Wanted are theirs.
func (cl *Cluster) With(r state.Rule) *Cluster {
	if r == 0 {
		return cl
	}
	own := *cl
	own.Replicas = cl.Asks(r)
	own.Wanted = max(1, min(own.Replicas, cl.Present))
	return &own
}

func (cl *Cluster) findServer(id lcfs.ServerID) *Server {
	for i := range cl.Servers {
		if cl.Servers[i].ID == id {
			return &cl.Servers[i]
		}
	}
	return nil
}

// Counts reports whether a replica has the committed bytes, and is on a live server that stays.
func (cl *Cluster) Counts(r *state.Replica) bool { return r.Has() && cl.findServer(r.Server) != nil }

// Code returns the code for the next chunks, or the zero Code if the cluster allows none. Dead
// servers count, because a chunk keeps its code.
func (cl *Cluster) Code() erasure.Code { return CodeFor(cl.Zones, cl.Replicas) }

// widths lists the numbers of data shards in use, by the number of parity shards, the widest
// first. A wider code saves little more room, and each rebuild reads that many shards.
var widths = [erasure.MaxParity + 1][]uint8{1: {4, 3, 2}, 2: {6, 4, 3, 2}}

// CodeFor returns the widest code that survives as many losses as so many replicas, and that
// servers in these zones can hold. It returns the zero Code if there is none.
func CodeFor(zones []string, replicas int) erasure.Code {
	if replicas < 2 || replicas-1 > erasure.MaxParity {
		return erasure.Code{}
	}
	for _, k := range widths[replicas-1] {
		if code := (erasure.Code{Data: k, Parity: uint8(replicas - 1)}); canHoldCode(zones, code) {
			return code
		}
	}
	return erasure.Code{}
}

// canHoldCode reports whether servers in these zones can hold a code. One server must stay free:
// the conversion needs it, and a lost shard can be rebuilt there at once.
func canHoldCode(zones []string, code erasure.Code) bool {
	most, places, in := maxShardsPerZone(zones, code), 0, map[string]int{}
	for _, zone := range zones {
		if in[zone]++; in[zone] <= most {
			places++
		}
	}
	return places >= int(code.Shards()) && len(zones) > int(code.Shards())
}

// maxShardsPerZone returns the most shards of a chunk that a conversion puts into one zone: as many
// as the chunk may lose. A cluster with a single zone has no such limit.
func maxShardsPerZone(zones []string, code erasure.Code) int {
	for _, zone := range zones {
		if zone != zones[0] {
			return int(code.Parity)
		}
	}
	return state.MaxCodedReplicas
}
