package consensus

import (
	"errors"
	"io"

	"github.com/hashicorp/raft"

	"lcfs/pkg/disk"
	"lcfs/pkg/lcfs"
)

// Seed creates the directory of a first and only member whose state does not start empty. write
// writes the state, which includes the entries up to index. The node's first term is the one after
// term. Open then takes a machine with that state, and masters added later get it as a snapshot.
// Seed uses only ID, Dir, Log and Fault of cfg; Dir must be unused.
func Seed(cfg Config, index, term uint64, write func(io.Writer) error) error {
	const op = "create log"
	if cfg.Fatal == nil {
		cfg.Fatal = func(error) {} // the caller gets the error, too
	}
	a := &applier{fault: cfg.Fault}
	snapshots, err := openSnapshots(&cfg, a)
	if err != nil {
		return err
	}
	v, err := openVote(disk.OS{}, cfg.Dir, true, cfg.Fatal)
	if err != nil {
		return err
	}
	defer v.file.Close()
	if err := v.SetUint64([]byte("CurrentTerm"), term); err != nil {
		return err
	}
	peer := v.peerName(cfg.ID)
	members := raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(peer), Address: raft.ServerAddress(peer)}}}
	_, addresses := raft.NewInmemTransport("") // used only to encode the addresses
	sink, err := snapshots.Create(raft.SnapshotVersionMax, index, term, members, index, addresses)
	if err != nil {
		return lcfs.E(op, lcfs.KindOf(err), err)
	}
	if err := write(sink); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	if err := sink.Close(); err != nil {
		return lcfs.E(op, lcfs.KindOf(err), err)
	}
	return nil
}
