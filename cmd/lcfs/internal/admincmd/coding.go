package admincmd

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/internal/status"
	"lcfs/pkg/units"
	"lcfs/pkg/wire"
)

// announceCoding says what changed settings mean for erasure coding. all has the present settings.
// It says nothing about replicas in a cluster without coding, and nothing if the status is not to
// be had: the settings are changed anyway.
func announceCoding(ctx context.Context, w io.Writer, c wire.AdminClient, changed, all map[string]string) {
	_, coding := changed["coding"]
	_, age := changed["coding-after"]
	_, replicas := changed["replicas"]
	if !coding && !age && !replicas {
		return
	}
	var s status.Cluster
	if b, err := membership.FetchStatus(ctx, c, false); err != nil || json.Unmarshal(b, &s) != nil {
		return
	}
	after, _ := time.ParseDuration(all["coding-after"])
	switch {
	case s.Coding.On():
		fmt.Fprint(w, describeCodingOn(&s, after))
		if replicas && s.Coding.Chunks > 0 {
			fmt.Fprintln(w, "Chunks that were coded for another value of replicas become replicas first, which takes room "+
				"for a while. Then they get the present code, if there is one.")
		}
	case age:
		fmt.Fprintln(w, "Coding is off: coding-after counts once you run 'lcfs set coding=on'.")
	}
	if k := &s.Coding; !k.On() && k.Chunks > 0 {
		more := max(k.Bytes*uint64(s.Chunks.Wanted), k.Stored) - k.Stored
		if len(s.Chunks.Groups) > 0 {
			more = k.Freed
		}
		fmt.Fprintf(w, "%s in shards become replicas again, which take %s more; 'lcfs status' shows the progress.\n",
			cli.Size(k.Bytes), cli.Size(more))
	}
}

// describeCodingOn says which chunks become shards, or why none does.
func describeCodingOn(s *status.Cluster, after time.Duration) (text string) {
	k := &s.Coding
	var data, parity int
	if n, _ := fmt.Sscanf(k.Code, "%d+%d", &data, &parity); n == 2 && data > 0 {
		which := "Closed chunks"
		if after > 0 {
			which = "Chunks that have been closed for " + units.Duration(after)
		}
		text = fmt.Sprintf("%s become %s shards in the background; 'lcfs status' shows the progress.\n"+
			"A byte then takes %.3g bytes on the disks instead of %d, and %s may be lost, as with replicas.\n",
			which, cli.Escape(k.Code), float64(data+parity)/float64(data), s.Chunks.Wanted, units.Count(parity, "chunkserver"))
	}
	if k.Hindrance != "" {
		text += fmt.Sprintf("Coding is held up, as %s; %s.\n", cli.Escape(k.Hindrance), cli.Escape(k.Remedy))
	}
	return text
}
