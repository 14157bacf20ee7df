package line

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// The directions of a line.
const (
	up   = iota // from the client to the server
	down        // from the server to the client
)

// state is the memory that a Line shares with its relay.
type state struct {
	roundTrip, rate, loss atomic.Int64
	// by direction: the greatest round of a packet that has arrived, and the bytes sent
	round, bytes [2]atomic.Int64
	drops        atomic.Int64
	isCut        atomic.Bool
}

const stateSize = unsafe.Sizeof(state{})

func mapState(fd int) (*state, error) {
	p, err := unix.MmapPtr(fd, 0, nil, stateSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	return (*state)(p), err
}

func (s *state) shape() Shape {
	return Shape{time.Duration(s.roundTrip.Load()), s.rate.Load(), s.loss.Load()}
}

// Line joins two namespaces. Several goroutines may use it until Close.
type Line struct {
	state     *state
	stopRelay func() error
}

// Join makes a line with the zero Shape. The client is the side whose round trips count.
func Join(client, server *Namespace) (*Line, error) {
	relay := exec.Command("/proc/self/exe")
	relay.Args = []string{relayName}
	for _, ends := range [][2]*Namespace{up: {client, server}, down: {server, client}} {
		from, to := ends[0], ends[1].Address // the device is named after its other end
		device, err := from.makeDevice(to)
		if err != nil {
			return nil, err
		}
		defer device.Close()
		relay.ExtraFiles = append(relay.ExtraFiles, device)
		if err := from.configure("link set "+to+" txqueuelen 10000 up",
			fmt.Sprintf("route add %s dev %[1]s src %s congctl cubic", to, from.Address)); err != nil {
			return nil, err
		}
	}
	fd, err := unix.MemfdCreate("line", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	memory := os.NewFile(uintptr(fd), "line")
	defer memory.Close()
	if err := memory.Truncate(int64(stateSize)); err != nil {
		return nil, err
	}
	relay.ExtraFiles = append(relay.ExtraFiles, memory)
	l := &Line{}
	if l.stopRelay, err = startTethered(relay, 0); err != nil {
		return nil, err
	}
	if l.state, err = mapState(fd); err != nil {
		return nil, errors.Join(err, l.stopRelay())
	}
	return l, nil
}

// SetShape changes the line for the packets that enter it from now on.
func (l *Line) SetShape(s Shape) {
	l.state.roundTrip.Store(int64(s.RoundTrip))
	l.state.rate.Store(s.Rate)
	l.state.loss.Store(s.Loss)
}

// Cut makes the line lose each packet that would arrive before Mend, also one that is under way.
// The senders get no error.
func (l *Line) Cut() { l.state.isCut.Store(true) }

// Mend ends a Cut.
func (l *Line) Mend() { l.state.isCut.Store(false) }

// Counts has the traffic of a line.
type Counts struct {
	RoundTrips int64 // sequential ones; see the package comment
	Up, Down   int64 // bytes from and to the client, with the IP and TCP headers of each segment
	Drops      int64 // packets that found the queue full, or were lost
}

// Counts returns the traffic since Join.
func (l *Line) Counts() Counts {
	s := l.state
	return Counts{s.round[down].Load(), s.bytes[up].Load(), s.bytes[down].Load(), s.drops.Load()}
}

// Since returns the traffic after an earlier count.
func (c Counts) Since(earlier Counts) Counts {
	return Counts{c.RoundTrips - earlier.RoundTrips, c.Up - earlier.Up, c.Down - earlier.Down, c.Drops - earlier.Drops}
}

// Close removes the line.
func (l *Line) Close() error {
	return errors.Join(l.stopRelay(), unix.MunmapPtr(unsafe.Pointer(l.state), stateSize))
}
