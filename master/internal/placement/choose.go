package placement

import (
	"math/rand/v2"
	"slices"

	"lcfs/pkg/lcfs"
)

// Doubt is a reason against placing a replica on a server.
type Doubt uint8

// The doubts, the weakest first.
const (
	Trusted Doubt = iota
	// answers, but has just failed the writer or has a closed port: used if there are too few other
	// servers
	Avoided
	// answers but keeps failing the writer: used only to reach Wish.Least
	Shunned
	Suspect // may be dead: gets nothing
)

// Server describes a chunkserver that is alive according to the log.
type Server struct {
	ID    lcfs.ServerID
	Zone  string // "" is a zone like any other
	Free  int64  // bytes that new chunks may take
	Kept  int64  // further free bytes, reserved for the growth of open chunks and for compaction
	Open  int    // number of open chunks on the server
	Doubt Doubt
	// Broken says that all its disks have failed. Such a server has no room, but is not full.
	Broken bool
	// LacksDisk says that a disk has failed. Without room, such a server is missing, and not full.
	LacksDisk bool

	Used float64 // the used fraction of its disks, from 0 to 1
}

// IsFull reports whether the server works, but lacks the room for so many bytes.
func (s *Server) IsFull(size int64) bool {
	works := s.Doubt < Suspect && !s.Broken && !s.LacksDisk
	return works && s.Free < size
}

// IsMissing reports whether failed disks leave the server no room for a chunk.
func (s *Server) IsMissing() bool { return s.Broken || (s.LacksDisk && s.Free < lcfs.MaxChunkSize) }

// Wish holds the requirements for placing a chunk.
type Wish struct {
	Replicas int      // number of replicas wanted
	Least    int      // fewest acceptable replicas, at least 1
	Size     int64    // bytes that a replica may grow to
	Zones    []string // the zone of each replica that the chunk has already
	Thin     bool     // the chunk may get fewer replicas because servers are full
}

// Choose picks the servers for a chunk: as many as wanted, or all that are eligible. It spreads
// them over the zones, and favours servers with much free space and few open chunks. Equal
// arguments give an equal choice.
//
// A chunk gets fewer replicas than wanted if servers are missing, since they come back or are
// replaced. It does not if servers are full: programs would then fill the other disks with bytes
// that no repair can copy.
//
// Kinds: NoSpace if full servers would cost the chunk a replica; Unavailable if too few exist.
func Choose(servers []Server, w Wish, seed uint64) ([]lcfs.ServerID, error) {
	rnd := rand.New(rand.NewPCG(seed, 0))
	var eligible [Suspect][]Server
	full, broken := 0, 0
	for _, s := range servers {
		switch {
		case s.Doubt >= Suspect:
		case s.IsFull(w.Size):
			full++
		case s.Broken, s.Free < w.Size:
			broken++
		default:
			eligible[s.Doubt] = append(eligible[s.Doubt], s)
		}
	}
	chosen := pickServers(rnd, w.Zones, nil, eligible[Trusted], w.Replicas)
	chosen = pickServers(rnd, w.Zones, chosen, eligible[Avoided], w.Replicas)
	chosen = pickServers(rnd, w.Zones, chosen, eligible[Shunned], w.Least)
	n, needed := len(chosen), w.Least
	if !w.Thin {
		needed = max(needed, min(w.Replicas, n+full))
	}
	if n < needed && n+full+broken >= needed {
		return nil, lcfs.Errorf("place chunk", lcfs.NoSpace, "%d chunkservers have no room, %d have, %d are needed",
			full+broken, n, needed)
	} else if n < needed {
		return nil, lcfs.Errorf("place chunk", lcfs.Unavailable, "%d of %d chunkservers can be used, %d are needed", n,
			len(servers), needed)
	}
	ids := make([]lcfs.ServerID, len(chosen))
	for i, s := range chosen {
		ids[i] = s.ID
	}
	return ids, nil
}

// pickServers moves servers of from to chosen until chosen has want servers or from is used up.
// taken lists the zones of further replicas.
func pickServers(rnd *rand.Rand, taken []string, chosen, from []Server, want int) []Server {
	from = slices.Clone(from)
	inZone := func(zone string) (n int) {
		for _, s := range chosen {
			if s.Zone == zone {
				n++
			}
		}
		for _, z := range taken {
			if z == zone {
				n++
			}
		}
		return n
	}
	for len(chosen) < want && len(from) > 0 {
		best := 0
		for i := 1; i < len(from); i++ {
			if inZone(from[i].Zone) < inZone(from[best].Zone) {
				best = i
			}
		}
		fewest := inZone(from[best].Zone)
		var sum float64
		for i, s := range from {
			if inZone(s.Zone) != fewest {
				continue
			}
			// Each server is drawn with a probability proportional to its weight.
			weight := float64(max(s.Free, 1)) / float64(1+max(s.Open, 0))
			if sum += weight; rnd.Float64()*sum < weight {
				best = i
			}
		}
		chosen = append(chosen, from[best])
		from = slices.Delete(from, best, best+1)
	}
	return chosen
}
