package statetest

import (
	"fmt"
	"math/rand/v2"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/seal"
)

// Size lists the amounts that Fill adds to a state.
type Size struct {
	Servers  int // live chunkservers; Server returns their ids
	Sessions int
	Files    int // at least one for 1,024 chunks
	// PerDirectory is the number of files in each directory; 0 means 1,000.
	PerDirectory int
	// Chunks is the number of closed, full chunks. Each has replicas on Replicas live chunkservers;
	// 0 means the cluster's setting. Without chunks, the files are empty.
	Chunks   int
	Replicas int
	// Keys seals the files, so that mounts can use them in the directory "made" below the root. If
	// Keys is nil, names and authenticators are random bytes, which only masters accept. Chunks are
	// never sealed.
	Keys *seal.Keys
}

// Server returns the id of the i-th chunkserver, counted from 0.
func Server(i int) lcfs.ServerID { return lcfs.ServerID(fmt.Sprintf("made-%05d", i)) }

// Time is the timestamp of everything that Fill creates, in nanoseconds since 1970.
const Time = 1_700_000_000_000_000_000

// Fill adds rows to a state that has a cluster. No log entry may be applied meanwhile.
func Fill(m *state.Machine, size Size) error {
	f := &filler{Machine: m, Size: size, rnd: rand.NewChaCha8([32]byte{1})}
	if size.Replicas == 0 {
		m.View(func(v *state.View) {
			c, _ := v.Cluster()
			f.Replicas = int(c.Settings.Replicas)
		})
	}
	if size.PerDirectory == 0 {
		f.PerDirectory = 1000
	}
	f.Files = max(f.Files, (size.Chunks+1023)/1024)
	for _, step := range []func() error{f.enrolServers, f.beginSessions, f.createChunks, f.createFiles, f.endSession} {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

type filler struct {
	*state.Machine
	Size
	rnd *rand.ChaCha8
	sid lcfs.SessionID // the session that creates everything
	// the other chunks have the following ids
	firstChunk lcfs.ChunkID
}

// applyCommands applies commands, 256 at a time.
func (f *filler) applyCommands(n int, command func(i int) state.Command) (err error) {
	for from := 0; from < n && err == nil; from += 256 {
		f.Load(Time, func(l *state.Loader) {
			for i := from; i < min(from+256, n) && err == nil; i++ {
				err = l.Do(command(i)).Err()
			}
		})
	}
	return err
}

func (f *filler) enrolServers() error {
	return f.applyCommands(3*f.Servers, func(i int) state.Command {
		s := state.Server{ID: Server(i / 3), Role: lcfs.RoleChunkserver, State: state.ServerAlive, Boot: 1,
			Addr: fmt.Sprintf("%s:9410", Server(i/3)), Gossip: fmt.Sprintf("%s:9411", Server(i/3)), Capacity: 1 << 44}
		token := [32]byte{1}
		switch i % 3 {
		case 0:
			return &state.CreateToken{Token: state.Token{Hash: token, Role: s.Role, Expiry: Time}}
		case 1:
			return &state.Enrol{Token: token, Server: s}
		}
		return &state.PutServer{Server: s}
	})
}

// beginSessions begins the requested sessions, and one more that creates the files.
func (f *filler) beginSessions() error {
	return f.applyCommands(f.Sessions+1, func(i int) state.Command {
		s := state.Session{Client: fmt.Sprintf("made-%d", i), Host: fmt.Sprintf("host-%d", i), MountPoint: "/mnt"}
		f.fillRandom(s.SID[:])
		f.sid = s.SID
		return &state.BeginSession{Session: s}
	})
}

func (f *filler) endSession() error {
	return f.applyCommands(1, func(int) state.Command { return &state.EndSession{SID: f.sid} })
}

func (f *filler) fillRandom(b []byte) { _, _ = f.rnd.Read(b) }

// countExtents returns the number of extents. Each file and each chunk has at least one.
func (f *filler) countExtents() int { return max(f.Files, f.Chunks) }

// firstExtentOf returns the first of all pieces that belongs to the i-th of n files or chunks.
func (f *filler) firstExtentOf(i, n int) int { return (i*f.countExtents() + n - 1) / n }

// extentLengths returns the length of a piece in a file and in a chunk.
func (f *filler) extentLengths() (plain, sealed uint32) {
	plain = uint32(lcfs.WindowSize / max(1, (f.countExtents()+f.Chunks-1)/f.Chunks))
	return plain, plain + (plain+lcfs.BlockSize-1)/lcfs.BlockSize*lcfs.BlockOverhead
}

func (f *filler) createChunks() error {
	if f.Chunks == 0 {
		return nil
	}
	if plain, _ := f.extentLengths(); plain < 4096 {
		return fmt.Errorf("%d files do not fit into %d chunks", f.Files, f.Chunks)
	}
	var on []lcfs.ServerID
	f.View(func(v *state.View) {
		for _, s := range v.Servers() {
			if s.Role == lcfs.RoleChunkserver && s.State == state.ServerAlive {
				on = append(on, s.ID)
			}
		}
	})
	if len(on) < f.Replicas {
		return fmt.Errorf("%d chunkservers live, %d are needed", len(on), f.Replicas)
	}
	for from := 0; from < f.Chunks; from += 1024 {
		f.Load(Time, func(l *state.Loader) {
			for i := from; i < min(from+1024, f.Chunks); i++ {
				if id := f.createChunk(l, i, on); i == 0 {
					f.firstChunk = id
				}
			}
		})
	}
	return nil
}

// createChunk creates the i-th chunk. Over all chunks, every server shares some with every other
// server.
func (f *filler) createChunk(l *state.Loader, i int, on []lcfs.ServerID) lcfs.ChunkID {
	open := &state.OpenChunk{E: 1, Suite: seal.SuiteAES256GCM}
	f.fillRandom(open.Salt[:])
	n := len(on)
	for r := range f.Replicas {
		open.Servers = append(open.Servers, on[(i%n+r*(1+i/n%max(1, (n-1)/max(1, f.Replicas-1))))%n])
	}
	return l.Chunk(f.sid, open, func(c *state.Chunk) {
		pieces := f.firstExtentOf(i+1, f.Chunks) - f.firstExtentOf(i, f.Chunks)
		plain, sealed := f.extentLengths()
		c.State, c.Live = state.ChunkClosed, int64(pieces)*int64(plain)
		c.Length = lcfs.ChunkHeaderSize + uint32(pieces)*sealed
		c.Synced = c.Length
		f.fillRandom(c.Root[:])
		f.fillRandom(c.MAC[:])
		for r := range c.Replicas {
			c.Replicas[r].State = state.ReplicaGood
		}
	})
}

// allocateInodes returns the first of n new inode numbers.
func (f *filler) allocateInodes(n int) (first lcfs.Ino, err error) {
	for have := 0; have < n && err == nil; {
		f.Load(Time, func(l *state.Loader) {
			r := l.NewRange(f.sid, uint32(min(n-have, state.MaxRange)))
			if err = r.Err(); have == 0 {
				first = r.First
			}
			have += int(r.Count)
		})
	}
	return first, err
}
