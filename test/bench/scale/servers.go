package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"strconv"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"lcfs/master/mastertest"
	"lcfs/pkg/client"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
	"lcfs/pkg/version"
	"lcfs/pkg/wire"
)

// chunkserver is a played one. It says what a real one says on its control stream, and does at once
// whatever it is told.
type chunkserver struct {
	held    string // the file that fill writes for it
	addr    string // at which somebody accepts connections, and does nothing with them
	masters *client.Masters
	last    *wire.Attach       // what it says of the last leader
	known   *wire.KnownServers // what it was told of the others
}

// startServers starts the process that plays the chunkservers: a process may not have as many
// connections as these and the mounts have together.
func (w *world) startServers(n int) (err error) {
	if w.port, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		return err
	}
	w.running.Go(w.acceptProbes)
	w.servers = n
	w.playing, err = startChild(childServers, filepath.Join(w.dir, "chunkservers.log"),
		append([]string{strconv.Itoa(n), w.port.Addr().String(), w.masters[0].config.Dir}, w.masterAddrs()...)...)
	return err
}

// simulateServers plays n chunkservers at addr. master is the directory of one of the masters.
func simulateServers(n int, addr, master string, masters []string) error {
	ctx := context.Background()
	if err := forEachParallel(n, func(i int) error {
		identity, err := enrolServer(ctx, master, fmt.Sprint("chunkserver-", i+1))
		if err == nil {
			s := &chunkserver{held: heldChunksPath(filepath.Dir(master), identity.ID), addr: addr,
				last: &wire.Attach{}, known: &wire.KnownServers{},
				masters: client.NewMasters(masters, client.Network{}.Master(identity))}
			go s.run(ctx)
		}
		return err
	}); err != nil {
		return err
	}
	fmt.Println("ready")
	select {} // until it is killed
}

// acceptProbes lets masters and mounts see that there is a machine behind the servers' address.
func (w *world) acceptProbes() {
	for {
		conn, err := w.port.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil {
			continue
		}
		w.probes.Add(1)
		conn.Close()
	}
}

// run keeps a control stream, as package chunkserver does.
func (s *chunkserver) run(ctx context.Context) {
	s.masters.Search(ctx, func(visit context.Context, master *client.Visit) bool {
		_ = s.attachToMaster(visit, master)
		return ctx.Err() == nil
	}, func(rounds int) time.Duration { return min(100*time.Millisecond<<min(rounds-1, 10), 2*time.Second) })
}

func (s *chunkserver) attachToMaster(ctx context.Context, master *client.Visit) error {
	if master.Err != nil {
		return master.Err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := wire.NewControlClient(master).Stream(ctx)
	if err != nil {
		return err
	}
	master.Reached()
	_ = stream.Send(&wire.Report{Body: &wire.Report_Attach{Attach: &wire.Attach{Boot: 1, Addr: s.addr,
		Version: "lcfs 1", Incarnation: s.last.Incarnation, Term: s.last.Term, Proof: s.last.Proof,
		Servers: s.known, Usage: fakeUsage(), Build: version.Current()}}})
	first, err := stream.Recv()
	if err != nil {
		if leader, refused := wire.SaidLeader(stream); refused {
			master.Refused(leader)
		}
		return err
	}
	s.masters.SetAddrs(first.GetAttached().GetMasters())
	master.Leads()
	s.last = &wire.Attach{Incarnation: first.Incarnation, Term: first.Term, Proof: first.Proof}
	reports := make(chan *wire.Report, 16)
	var sending sync.WaitGroup
	defer sending.Wait()
	defer cancel()
	sending.Go(func() { s.sendReports(ctx, stream, reports) })
	reports <- &wire.Report{Body: &wire.Report_HeldRanges{HeldRanges: s.heldChunks()}}
	for {
		o, err := stream.Recv()
		if err != nil {
			return err
		}
		if known := o.GetPeers().GetKnown(); known != nil {
			s.known = known
		}
		if r := reportForOrder(o); r != nil {
			select {
			case reports <- r:
			case <-ctx.Done():
			}
		}
	}
}

// heldChunks returns the chunks that the server says it has.
func (s *chunkserver) heldChunks() *wire.HeldRanges {
	h := &wire.HeldRanges{}
	if text, err := os.ReadFile(s.held); err != nil || proto.Unmarshal(text, h) != nil {
		return &wire.HeldRanges{Done: true}
	}
	return h
}

func heldChunksPath(dir, id string) string { return filepath.Join(dir, "held-by-"+id) }

// addChunks gives the cluster chunks, on all chunkservers.
func (w *world) addChunks(chunks int) error {
	dirs := make([]string, len(w.masters))
	for i, m := range w.masters {
		stopProcess(m.cmd)
		dirs[i] = m.config.Dir
	}
	held, err := mastertest.Fill(dirs, chunks)
	if errors.Is(err, mastertest.ErrSweeping) {
		if err := w.restartMasters(); err != nil {
			return err
		}
		time.Sleep(time.Second)
		return w.addChunks(chunks)
	}
	if err != nil {
		return err
	}
	for id, h := range held {
		text, err := proto.Marshal(h)
		if err != nil {
			return err
		}
		if err := os.WriteFile(heldChunksPath(w.dir, string(id)), text, 0o600); err != nil {
			return err
		}
	}
	debug.FreeOSMemory()
	return w.restartMasters()
}

func (w *world) restartMasters() error {
	return forEachParallel(len(w.masters), func(i int) error { return w.masters[i].start() })
}

// sendReports says how the server is every second, and what it has done.
func (s *chunkserver) sendReports(ctx context.Context, stream interface{ Send(*wire.Report) error },
	reports <-chan *wire.Report) {
	first := time.NewTimer(rand.N(time.Second)) // they did not all start at once
	defer first.Stop()
	for {
		r := &wire.Report{Body: &wire.Report_Usage{Usage: fakeUsage()}}
		select {
		case <-ctx.Done():
			return
		case r = <-reports:
		case <-first.C:
			first.Reset(time.Second)
		}
		if stream.Send(r) != nil {
			return
		}
	}
}

func fakeUsage() *wire.Usage {
	return &wire.Usage{Capacity: 10 << 40, Used: 1 << 40, Free: 9 << 40, Disks: 1}
}

// reportForOrder returns what a server reports that has done what it was told.
func reportForOrder(o *wire.Order) *wire.Report {
	r := &wire.Report{Id: o.Id}
	switch b := o.Body.(type) {
	case *wire.Order_Finalize:
		r.Body = &wire.Report_Finalized{Finalized: &wire.Finalized{Chunk: b.Finalize.Chunk, Epoch: b.Finalize.Epoch,
			Length: b.Finalize.Length, Root: b.Finalize.Root}}
	case *wire.Order_Copy:
		r.Body = &wire.Report_Finalized{Finalized: &wire.Finalized{Chunk: b.Copy.Chunk, Epoch: b.Copy.Epoch,
			Length: b.Copy.Length, Root: b.Copy.Root}}
	case *wire.Order_Erase:
		r.Body = &wire.Report_Erased{Erased: &wire.Erased{Chunk: b.Erase.Chunk, Epoch: b.Erase.Epoch}}
	case *wire.Order_Quarantine:
		r.Body = &wire.Report_Erased{Erased: &wire.Erased{Chunk: b.Quarantine.Chunk, Epoch: b.Quarantine.Epoch}}
	default:
		return nil
	}
	return r
}

// enrolServer makes a played chunkserver a member. Masters may be electing a leader meanwhile.
func enrolServer(ctx context.Context, master, id string) (identity *pki.Identity, err error) {
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		var text string
		if text, err = newToken(ctx, master, lcfs.RoleChunkserver); err != nil {
			continue
		}
		token, err := pki.ParseToken(text)
		if err != nil {
			return nil, err
		}
		identity, _, err := client.Network{}.Enrol(ctx, token, lcfs.RoleChunkserver, id, "", "")
		return identity, err
	}
	return nil, err
}
