package main

import (
	"flag"
	"fmt"
	"log/slog"
	"os"

	"lcfs/master/internal/state"
	"lcfs/master/internal/state/statetest"
	"lcfs/pkg/keys"
	"lcfs/pkg/seal"
)

func main() {
	var size statetest.Size
	flag.IntVar(&size.Servers, "servers", 0, "chunkservers, named made-00000 and so on")
	flag.IntVar(&size.Sessions, "sessions", 0, "mounts that are away")
	flag.IntVar(&size.Files, "files", 0, "files; without chunks they are empty")
	flag.IntVar(&size.PerDirectory, "each", 1000, "files in a directory")
	flag.IntVar(&size.Chunks, "chunks", 0, "full chunks, on all chunkservers that live")
	flag.IntVar(&size.Replicas, "replicas", 0, "copies of each chunk; 0: as the cluster is set")
	dir := flag.String("dir", "", "where the master keeps its state: DIR/state.db")
	key := flag.String("key", "", "the volume.key of a machine that mounts: for files that mounts can use, in /made")
	flag.Parse()
	if err := fillState(*dir, *key, size); err != nil {
		fmt.Fprintln(os.Stderr, "fill:", err)
		os.Exit(1)
	}
}

func fillState(dir, key string, size statetest.Size) error {
	m, err := state.Open(state.Config{Dir: dir, Log: slog.Default()})
	if err != nil {
		return err
	}
	if key != "" {
		if size.Keys, err = unlockVolumeKeys(m, key); err != nil {
			return err
		}
	}
	if err := statetest.Fill(m, size); err != nil {
		return err
	}
	return m.Close()
}

// unlockVolumeKeys returns the keys that new files of the volume are sealed with.
func unlockVolumeKeys(m *state.Machine, path string) (*seal.Keys, error) {
	id, err := keys.LoadIdentity(path)
	if err != nil {
		return nil, err
	}
	var now state.Keyring
	m.View(func(v *state.View) { now, _ = v.Keyring() })
	k, err := keys.ParseKeyring(now.Data)
	if err != nil {
		return nil, err
	}
	ring, err := k.Unlock(id)
	if err != nil {
		return nil, err
	}
	return ring.Keys(0, ring.Write(0))
}
