package sim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"time"

	"lcfs/pkg/wire"
)

// status is what the simulation wants to know of `lcfs status`.
type status struct {
	Health  string
	Masters []struct {
		ID, Addr     string
		Alive, Votes bool
	}
	Chunkservers []struct {
		ID, State string
		Chunks    int
	}
	Contents *struct{ Saved int64 }
	Chunks   struct {
		Total, Damaged  int
		UnderReplicated int `json:"under_replicated"`
	}
}

func (s *simulation) status() (r status, err error) {
	for _, addr := range s.masterAddrs {
		conn, err := s.net.NewHost("10.0.3.99").Network().DialMaster(addr, s.first.client)
		if err != nil {
			return r, err
		}
		defer conn.Close()
		ctx, cancel := context.WithTimeout(bg, 5*time.Second)
		defer cancel()
		if reply, err := wire.NewAdminClient(conn).Status(ctx, &wire.StatusRequest{}); err == nil {
			return r, json.Unmarshal(reply.Json, &r)
		}
	}
	return r, errors.New("no master answers")
}

// eventually waits until check finds nothing wrong.
func (s *simulation) eventually(what string, check func() error) {
	s.Helper()
	var err error
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(5 * time.Second) {
		if err = check(); err == nil {
			return
		}
	}
	s.Fatalf("after %v not yet %s: %v", patience, what, err)
}

// awaitVerifiedReplicas waits until every chunk has all its replicas, each with the committed root,
// as read from its disk.
func (s *simulation) awaitVerifiedReplicas() {
	s.Helper()
	if s.coding != nil {
		s.coding.awaitChunksAtRest()
	}
	for _, w := range s.workers {
		for _, name := range append(w.Files(), appendix) {
			s.eventually("right on all disks: "+name, func() error {
				c, err := w.mount.volume.Contents(bg, name)
				if err != nil {
					return err
				}
				v, err := w.mount.volume.Verify(bg, c.Chunks)
				if err == nil && (len(v.Faults) > 0 || v.Good < v.Chunks*s.replicas) {
					err = fmt.Errorf("%+v", *v)
				}
				return err
			})
		}
	}
	s.eventually("moved off the fast disks", s.checkFastDisks)
	s.eventually("healthy", func() error {
		r, err := s.status()
		if err == nil && (r.Health != "HEALTHY" || r.Chunks.UnderReplicated+r.Chunks.Damaged > 0) {
			err = fmt.Errorf("%+v", r)
		}
		return err
	})
	s.eventually("known at their addresses", s.checkMasterAddrs)
	s.eventually("the same in all masters", rollbacks{s}.checkSameState)
	s.addToTrace("all disks are right")
}

// removeNames takes names away, each with those below it.
func (s *simulation) removeNames(m *mount, found map[string][]byte) {
	s.Helper()
	names := slices.Collect(maps.Keys(found))
	slices.SortFunc(names, func(a, b string) int { return len(path.Dir(b)) - len(path.Dir(a)) })
	for _, name := range names { // what is in a directory comes first: its name is longer
		must(s.T, m.Remove(name))
	}
}

// removeAllAndStop removes everything and stops the cluster, once nothing is left on any disk.
func (s *simulation) removeAllAndStop() {
	s.Helper()
	if s.coding != nil {
		s.coding.removeArchive()
	}
	s.checkRuleWorks(s.workers[0].mount)
	must(s.T, s.workers[0].Remove(appendix))
	for _, w := range s.workers {
		found, err := w.Look(w.Dir())
		must(s.T, err)
		s.removeNames(w.mount, found)
	}
	s.moments.deleteAllSnapshots()
	for _, w := range s.workers {
		must(s.T, w.mount.volume.Close(bg))
	}
	s.awaitEmptyDisks()
	s.checkSavingsEnd()
	s.stop()
}

// awaitEmptyDisks waits until nothing is left on any disk.
func (s *simulation) awaitEmptyDisks() {
	s.Helper()
	s.eventually("empty", func() error {
		for _, p := range s.servers {
			if left := s.replicaFiles(p); len(left) > 0 {
				return fmt.Errorf("%s still has %v", p.name, left)
			}
		}
		return nil
	})
}
