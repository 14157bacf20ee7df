package notify

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/wire"
)

// told is what the last message was about.
type told struct {
	ID       uint64   `json:"id"` // 0: there was no message
	Findings []string `json:"findings"`
	Loss     int64    `json:"loss"` // the time of the newest reported loss, by the masters' clock
}

// sharedTold is told as the watchers exchange it. A watcher must not get a finding that it cannot
// see, or it would call that trouble over. So the findings about further volumes travel in
// Note.ForMasters.
type sharedTold struct {
	told
	Topics []string `json:"topics,omitempty"`
}

func chooseMark(r status.Reason) string {
	switch {
	case r.Volume != "":
		return volumeMark
	case strings.HasPrefix(r.Topic, status.OffsiteRunTopic): // as watchers have stored it
		return ""
	}
	return topicMark
}

func (t told) encodeNote() *wire.Note {
	shared := sharedTold{told: told{ID: t.ID, Loss: t.Loss}}
	var forMasters []string
	for _, key := range t.Findings {
		switch {
		case strings.HasPrefix(key, volumeMark):
			forMasters = append(forMasters, key)
		case strings.HasPrefix(key, topicMark):
			shared.Topics = append(shared.Topics, key)
		default:
			shared.Findings = append(shared.Findings, key)
		}
	}
	n := &wire.Note{}
	n.Told, _ = json.Marshal(shared) // strings and numbers always encode
	n.ForMasters, _ = json.Marshal(forMasters)
	return n
}

// decodeNote returns the zero told for a note that makes no sense.
func decodeNote(n *wire.Note) told {
	var shared sharedTold
	if json.Unmarshal(n.Told, &shared) != nil {
		return told{}
	}
	var forMasters []string
	_ = json.Unmarshal(n.ForMasters, &forMasters) // the watchers of chunkservers get none
	shared.Findings = slices.Concat(shared.Findings, shared.Topics, forMasters)
	return shared.told
}

// role returns the role of the server for which the watcher was set up, if the machine has one.
func (s *Settings) role() uint32 {
	if s.Cluster.MasterDir != "" {
		return uint32(lcfs.RoleMaster)
	}
	return uint32(lcfs.RoleChunkserver)
}

// Withdraw tells the masters that the watcher with these settings ends, so that they do not miss
// it.
func (s *Settings) Withdraw(ctx context.Context, cmd *cobra.Command) error {
	ctx, cancel := context.WithTimeout(ctx, 2*callTimeout)
	defer cancel()
	err := s.Cluster.Call(ctx, cmd, func(ctx context.Context, c wire.AdminClient) error {
		_, err := c.ShareNote(ctx, &wire.ShareNoteRequest{Ends: true})
		return err
	})
	if lcfs.KindOf(err) != lcfs.Unavailable && ctx.Err() == nil {
		return nil // masters that refuse the call remember no watcher of this machine
	}
	return err
}
