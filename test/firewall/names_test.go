package firewall

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"golang.org/x/net/dns/dnsmessage"
	"golang.org/x/sys/unix"
)

// The switch has the addresses of both name servers.
const firstNameServer, secondNameServer = "10.77.1.201", "10.77.1.202"

func machineName(n int) string { return fmt.Sprintf("machine-%d.lcfs.test", n) }

// newNamedCluster is newPrivateCluster with masters that announce names. It also returns the first
// of two name servers.
func newNamedCluster(t *testing.T) (*machines, *nameServer) {
	t.Helper()
	c := newNetwork(t)
	c.isPrivate, c.hasNames = true, true
	first := c.startNameServer(firstNameServer)
	c.startNameServer(secondNameServer)
	c.createCluster()
	return c, first
}

// configureLookups gives machine n the name servers, and the /etc/hosts of Debian.
func (c *machines) configureLookups(n int) {
	c.t.Helper()
	if !c.hasOwnMounts(n) {
		c.t.Fatalf("machine-%d shares /etc with the host", n)
	}
	for name, text := range map[string]string{
		"hosts":       fmt.Sprintf("127.0.0.1 localhost\n127.0.1.1 %s machine-%d\n", machineName(n), n),
		"resolv.conf": fmt.Sprintf("nameserver %s\nnameserver %s\n", firstNameServer, secondNameServer),
	} {
		own := c.Dir(fmt.Sprintf("%s-%d", name, n))
		must(c.t, os.WriteFile(own, []byte(text), 0o644))
		c.Run(n, "mount --no-mtab --bind "+own+" /etc/"+name)
	}
}

// nameServer answers for the names of the machines, unless it is silent.
type nameServer struct{ isSilent atomic.Bool }

func (c *machines) startNameServer(ip string) *nameServer {
	c.t.Helper()
	c.Run(0, "ip address add "+ip+"/24 dev switch")
	conn, s := c.listenOnSwitch(ip+":53"), new(nameServer)
	var serving sync.WaitGroup
	serving.Go(func() { s.serve(conn) })
	c.t.Cleanup(func() {
		conn.Close()
		serving.Wait()
	})
	return s
}

// listenOnSwitch opens a UDP socket in the network namespace of the switch.
func (c *machines) listenOnSwitch(addr string) net.PacketConn {
	c.t.Helper()
	runtime.LockOSThread()
	home, err := os.Open("/proc/thread-self/ns/net")
	must(c.t, err)
	defer home.Close()
	there, err := os.Open(fmt.Sprintf("/proc/%d/ns/net", c.holders[0]))
	must(c.t, err)
	defer there.Close()
	must(c.t, unix.Setns(int(there.Fd()), unix.CLONE_NEWNET))
	conn, err := net.ListenPacket("udp4", addr)
	// the thread has to live on, as its end would kill the processes that it has started
	must(c.t, unix.Setns(int(home.Fd()), unix.CLONE_NEWNET))
	runtime.UnlockOSThread()
	must(c.t, err)
	return conn
}

func (s *nameServer) serve(conn net.PacketConn) {
	packet := make([]byte, 1500)
	for {
		size, peer, err := conn.ReadFrom(packet)
		if err != nil {
			return
		}
		var m dnsmessage.Message
		if s.isSilent.Load() || m.Unpack(packet[:size]) != nil || len(m.Questions) != 1 {
			continue
		}
		if reply, err := answerQuestion(m.ID, m.Questions[0]).Pack(); err == nil {
			_, _ = conn.WriteTo(reply, peer) // the resolver asks again
		}
	}
}

func answerQuestion(id uint16, q dnsmessage.Question) *dnsmessage.Message {
	m := &dnsmessage.Message{Questions: []dnsmessage.Question{q},
		Header: dnsmessage.Header{ID: id, Response: true, Authoritative: true, RecursionAvailable: true}}
	var n int
	if _, err := fmt.Sscanf(q.Name.String(), "machine-%d.lcfs.test.", &n); err != nil {
		m.RCode = dnsmessage.RCodeNameError
	} else if q.Type == dnsmessage.TypeA {
		m.Answers = []dnsmessage.Resource{{Header: dnsmessage.ResourceHeader{Name: q.Name, Class: q.Class, TTL: 5},
			Body: &dnsmessage.AResource{A: netip.MustParseAddr(machineIP(n)).As4()}}}
	}
	return m
}
