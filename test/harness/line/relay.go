package line

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// relayName is the relay's os.Args[0].
const relayName = "delay-line"

// The descriptors that the relay inherits.
const (
	clientFD = 3 + iota
	serverFD
	stateFD
)

// wakeUpTime is about how late a sleep ends. The relay sleeps that much less, and then polls.
const wakeUpTime = 40 * time.Microsecond

func init() {
	if os.Args[0] != relayName {
		return
	}
	if err := relayPackets(); err != nil {
		fmt.Fprintln(os.Stderr, relayName+":", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// relayPackets carries packets until the standard input ends. It waits in ppoll, because Go's
// timers may be a millisecond late. During init, the goroutine keeps its thread.
func relayPackets() error {
	s, err := mapState(stateFD)
	if err := errors.Join(err, unix.SetNonblock(clientFD, true), unix.SetNonblock(serverFD, true),
		unix.Prctl(unix.PR_SET_TIMERSLACK, 1000, 0, 0, 0)); err != nil {
		return err
	}
	_ = unix.Setpriority(unix.PRIO_PROCESS, 0, -20) // without it, a busy machine only adds more delay
	queues := []*queue{{state: s, direction: up}, {state: s, direction: down}}
	inputs := []unix.PollFd{{Fd: clientFD, Events: unix.POLLIN}, {Fd: serverFD, Events: unix.POLLIN}, {Fd: 0}}
	buffer := make([]byte, offloadHeader+1<<16)
	for inputs[2].Revents == 0 {
		wait := time.Hour
		for _, q := range queues {
			if len(q.packets) > 0 {
				wait = min(wait, max(0, time.Until(q.packets[0].due)-wakeUpTime))
			}
		}
		timeout := unix.NsecToTimespec(int64(wait))
		if _, err := unix.Ppoll(inputs, &timeout, nil); err != nil && err != unix.EINTR {
			return err
		}
		// All reads come first: a packet that waits in a device has not seen the ones that are due.
		for i, q := range queues {
			for inputs[i].Revents != 0 {
				n, err := unix.Read(int(inputs[i].Fd), buffer)
				if err == unix.EAGAIN {
					break
				} else if err != nil {
					return err
				}
				q.push(buffer[:n], time.Now())
			}
		}
		now := time.Now()
		for i, q := range queues {
			for frame := q.pop(now); frame != nil; frame = q.pop(now) {
				if _, err := unix.Write(int(inputs[1-i].Fd), frame); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// queue has the packets that are under way in one direction.
type queue struct {
	state     *state
	direction int
	packets   []packet
	freeAt    time.Time // the last packet has left the sender then
}

type packet struct {
	frame []byte
	due   time.Time
	round int64 // its place in the longest chain of round trips; 0 for an acknowledgement
}

// push copies a frame into the queue, or drops it.
func (q *queue) push(frame []byte, now time.Time) {
	size, counts := inspectFrame(frame)
	if size == 0 {
		return
	}
	shape := q.state.shape()
	if shape.Loss > 0 && rand.Int64N(1500e6) < shape.Loss*size { // a frame may hold many packets
		q.state.drops.Add(1)
		return
	}
	if wait := q.freeAt.Sub(now); wait < 0 {
		q.freeAt = now
	} else if wait > shape.longestWait() {
		q.state.drops.Add(1)
		return
	}
	if shape.Rate > 0 {
		q.freeAt = q.freeAt.Add(time.Duration(size * 8 * int64(time.Second) / shape.Rate))
	}
	p := packet{frame: bytes.Clone(frame), due: q.freeAt.Add(shape.RoundTrip / 2)}
	if counts && q.direction == up {
		p.round = q.state.round[down].Load() + 1
	} else if counts {
		p.round = q.state.round[up].Load()
	}
	q.state.bytes[q.direction].Add(size)
	q.packets = append(q.packets, p)
}

// pop returns the next frame that is due, or nil.
func (q *queue) pop(now time.Time) []byte {
	for len(q.packets) > 0 && !q.packets[0].due.After(now) {
		p := q.packets[0]
		q.packets[0], q.packets = packet{}, q.packets[1:]
		if q.state.isCut.Load() {
			q.state.drops.Add(1)
			continue
		}
		if p.round > 0 {
			q.state.round[q.direction].Store(p.round)
		}
		return p.frame
	}
	return nil
}

// A frame is a struct virtio_net_hdr and an IP packet.
const (
	offloadHeader = 10
	segmentSizeAt = 4 // gso_size
)

// inspectFrame returns the bytes that the segments of a frame would have on a wire, or 0 if the
// frame is not IPv4. A frame counts for round trips if it has data or opens a connection.
func inspectFrame(frame []byte) (size int64, counts bool) {
	const leastHeader, syn = 20, 2
	if len(frame) < offloadHeader+leastHeader || frame[offloadHeader]>>4 != 4 {
		return 0, false
	}
	ip := frame[offloadHeader:]
	headers, opens := int(ip[0]&15)*4, false
	if ip[9] == unix.IPPROTO_TCP && len(ip) >= headers+leastHeader {
		tcp := ip[headers:]
		headers, opens = headers+int(tcp[12]>>4)*4, tcp[13]&syn != 0
	}
	data, segments := len(ip)-headers, 1
	if each := int(binary.NativeEndian.Uint16(frame[segmentSizeAt:])); each > 0 {
		segments = (data + each - 1) / each
	}
	return int64(data + segments*headers), data > 0 || opens
}
