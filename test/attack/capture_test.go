package attack

import (
	"bytes"
	"encoding/binary"
	"net"
	"os"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// capturePackets keeps all packets from and to an IPv4 address of the loopback interface, up to the
// one that has last in it. The function that it returns waits for that and gives them.
func capturePackets(t *testing.T, address, last string) func() []byte {
	t.Helper()
	const room, patience = 64 << 20, time.Minute
	all := unix.ETH_P_ALL<<8&0xff00 | unix.ETH_P_ALL>>8 // in the order of the network
	lo, err := net.InterfaceByName("lo")
	must(t, err)
	// nothing yet
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	must(t, err)
	socket := os.NewFile(uintptr(fd), "loopback")
	t.Cleanup(func() { socket.Close() })
	must(t, unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, room))
	filterByAddress(t, fd, address)
	must(t, unix.Bind(fd, &unix.SockaddrLinklayer{Protocol: uint16(all), Ifindex: lo.Index}))
	kept := make(chan []byte, 1)
	go func() {
		var packets []byte
		buf := make([]byte, 1<<17)
		for {
			n, err := socket.Read(buf)
			packets = append(packets, buf[:max(n, 0)]...)
			if err != nil || bytes.Contains(buf[:n], []byte(last)) {
				kept <- packets
				return
			}
		}
	}()
	return func() []byte {
		must(t, socket.SetReadDeadline(time.Now().Add(patience)))
		return <-kept
	}
}

// filterByAddress has the kernel drop packets of other addresses: the machine may be busy with much
// else.
func filterByAddress(t *testing.T, fd int, address string) {
	t.Helper()
	const load, equal, end = unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_JEQ | unix.BPF_K,
		unix.BPF_RET | unix.BPF_K
	const source, destination = 14 + 12, 14 + 16 // behind the Ethernet header
	ip := binary.BigEndian.Uint32(net.ParseIP(address).To4())
	program := []unix.SockFilter{
		{Code: load, K: source}, {Code: equal, K: ip, Jt: 2},
		{Code: load, K: destination}, {Code: equal, K: ip, Jf: 1},
		{Code: end, K: 1 << 18},
		{Code: end, K: 0},
	}
	must(t, unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER,
		&unix.SockFprog{Len: uint16(len(program)), Filter: (*unix.SockFilter)(unsafe.Pointer(&program[0]))}))
}
