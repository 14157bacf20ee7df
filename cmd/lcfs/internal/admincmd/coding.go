package admincmd

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"strings"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/cmd/lcfs/internal/membership"
	"lcfs/internal/status"
	"lcfs/internal/units"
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

// uncodedReasons completes "1 GiB" for each value of status.Uncoded.Why.
var uncodedReasons = map[string]string{
	status.UncodedYoung:   "newer than coding-after",
	status.UncodedSmall:   "in small chunks",
	status.UncodedGarbage: "in chunks that are mostly garbage",
	status.UncodedCluster: "for lack of a code",
}

// printCoding prints how much is coded, what is left, and what stays whole. It prints nothing if
// coding is off and no chunk has shards.
func (s *statusReport) printCoding(w io.Writer) {
	k := &s.Coding
	if !k.On() && !k.HasShards() {
		return
	}
	fmt.Fprintf(w, "coding: %s", cli.Escape(k.Setting))
	if k.On() && k.Code != "" {
		fmt.Fprintf(w, ", %s", cli.Escape(k.Code))
	}
	switch {
	case !k.Counted:
		fmt.Fprint(w, "; the leader is counting the chunks")
	case k.Chunks == 0:
		fmt.Fprint(w, "; nothing is coded")
	default:
		fmt.Fprintf(w, "; %s in shards take %s, which frees %s", cli.Size(k.Bytes), cli.Size(k.Stored), cli.Size(k.Freed))
	}
	if k.Left > 0 && k.On() {
		fmt.Fprintf(w, "; %s left to code", cli.Size(k.Left))
	} else if k.Left > 0 {
		fmt.Fprintf(w, "; %s left to turn into replicas", cli.Size(k.Left))
	}
	fmt.Fprintln(w)
	var whole []string
	for _, u := range k.Uncoded {
		if why, known := uncodedReasons[u.Why]; u.Bytes > 0 && known {
			whole = append(whole, cli.Size(u.Bytes)+" "+why)
		} else if u.Bytes > 0 { // a newer master
			whole = append(whole, fmt.Sprintf("%s (%s)", cli.Size(u.Bytes), cli.Escape(u.Why)))
		}
	}
	if len(whole) > 0 {
		fmt.Fprintf(w, "  not coded: %s\n", strings.Join(whole, ", "))
	}
}
