package chunkserver

import (
	"context"
	"slices"

	"lcfs/chunkserver/internal/store"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wait"
	"lcfs/pkg/wire"
)

const offerPage = 10000 // chunks in a report

// offers records which chunks in quarantine the leader of one stream has heard of.
type offers struct {
	chunks  map[lcfs.ChunkID]bool
	version uint64 // see store.ListQuarantined
}

// offerQuarantine names the chunks in quarantine that the leader has not heard of.
func (c *controlStream) offerQuarantine(ctx context.Context, told *offers) {
	var all []lcfs.ChunkID
	all, told.version = c.s.store.ListQuarantined(told.version)
	var news []uint64
	for _, id := range all {
		if !told.chunks[id] {
			told.chunks[id], news = true, append(news, uint64(id))
		}
	}
	for page := range slices.Chunk(news, offerPage) {
		c.queueReport(ctx, &wire.Report{Body: &wire.Report_Offer{Offer: &wire.Offer{Chunks: page}}})
	}
}

// keepOffering offers each further chunk in quarantine, until ctx ends.
func (c *controlStream) keepOffering(ctx context.Context, told *offers) {
	tick := wait.LoopsOf(ctx).NewTicker(usageEvery)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			c.offerQuarantine(ctx, told)
		case <-ctx.Done():
			return
		}
	}
}

// reinstateReplicas carries out a Reinstate. The leader asks again for a chunk that fails.
func (s *Server) reinstateReplicas(ctx context.Context, o *wire.Reinstate) *wire.Report {
	done := &wire.Reinstated{}
	for _, k := range o.Chunks {
		if ctx.Err() != nil {
			break
		}
		if s.reinstateReplica(k) {
			done.Replicas++
		}
	}
	if done.Replicas > 0 && ctx.Err() != nil {
		(*s.endStream.Load())() // the inventory of a later stream may have missed these replicas
	}
	return &wire.Report{Body: &wire.Report_Reinstated{Reinstated: done}}
}

// reinstateReplica reports whether a replica of the chunk has come back from quarantine.
func (s *Server) reinstateReplica(k *wire.Lack) bool {
	if len(k.Header) != lcfs.ChunkHeaderSize || len(k.Root) != len(lcfs.Hash{}) {
		return false
	}
	if _, isBusy := s.copying.LoadOrStore(k.Chunk, true); isBusy {
		return false
	}
	defer s.copying.Delete(k.Chunk)
	isBack, err := s.store.Reinstate(store.Lack{Chunk: lcfs.ChunkID(k.Chunk),
		Header: [lcfs.ChunkHeaderSize]byte(k.Header), Length: k.Length, Root: lcfs.Hash(k.Root), Synced: k.Synced})
	if err != nil {
		s.log.Warn("replica not reinstated from quarantine", "chunk", lcfs.ChunkID(k.Chunk), "err", err)
	}
	return isBack
}
