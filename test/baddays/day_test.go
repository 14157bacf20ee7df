package baddays

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/test/cluster"
)

// delay is the watcher's. It outlasts the steps by which the health settles.
const delay = "15s"

// run goes through the rules in doc.go.
func (c cell) run(t *testing.T) {
	var spares []string
	if strings.HasSuffix(c.name, "is replaced") {
		spares = []string{"master-4", "chunkserver-5", "chunkserver-6"}
	}
	r := newRig(t, "", spares...)
	parts := c.choose(r)
	r.startPrograms()
	if parts[0] == destination {
		r.MustRun(t, "offsite", "add", r.destinationPath(), "--every", "off")
		r.MustRun(t, "offsite", "run")
		r.awaitWork()
	}
	receiver, began := r.startWatcher(delay), time.Now()
	note := func(step string) { t.Logf("%s after %v", step, time.Since(began).Round(time.Second)) }

	for _, part := range parts {
		c.harm(r, part)
	}
	r.awaitWork()
	note("the programs go on")
	r.awaitReason(strings.ReplaceAll(c.what, "PART", parts[0]), c.remedy)
	note("the status names the part")
	messages := receiver.Take(t, "trouble", parts[0])
	r.awaitWork()

	for _, part := range parts {
		c.mend(r, part)
	}
	r.start()
	r.awaitNewAddrs()
	r.awaitCalm()
	note("HEALTHY")
	r.awaitWork()
	messages = append(messages, receiver.Take(t, "ok", "all is well")...)
	r.checkMessages(messages)
	if parts[0] == destination {
		r.checkOffsiteMessages(messages)
	}
	r.stopPrograms()
	r.Remount(1) // it forgets all files
	r.checkRoom()

	machines := r.listMachines()
	lost := machines[r.Rand.IntN(len(machines))]
	if len(parts) > 1 {
		lost = r.listZone("a")
	}
	r.awaitCalm()
	for _, name := range lost {
		r.Kill(t, name)
	}
	r.compareFiles()
	r.start() // the mounts can then end in order
}

// awaitReason waits for a reason that calls for help, and returns it.
func (r *rig) awaitReason(what, remedy string) (found status.Reason) {
	r.Helper()
	r.AwaitStatus(fmt.Sprintf("%q with %q", what, remedy), func(s *status.Cluster) bool {
		return slices.ContainsFunc(s.Reasons, func(why status.Reason) bool {
			found = why
			return why.CallsForHelp() && strings.Contains(why.What, what) && strings.Contains(why.Remedy, remedy)
		})
	})
	return found
}

var takeOutAdvice = regexp.MustCompile(`for good with 'lcfs ([^']+)'`)

func (r *rig) awaitCommandToTakeOut(server string) []string {
	r.Helper()
	remedy := r.awaitReason(server+" is dead", "take it out for good").Remedy
	r.Logf("the status says: %s", remedy)
	return strings.Fields(takeOutAdvice.FindStringSubmatch(remedy)[1])
}

// checkMessages expects one message for the trouble, and one for its end. A busy machine may
// stretch a step beyond the delay, so further messages are right if each has news.
func (r *rig) checkMessages(all []cluster.Message) {
	r.Helper()
	r.Logf("%d messages", len(all))
	for i, m := range all {
		if len(all) > 2 {
			r.Log(m.Message)
		}
		isLast := i == len(all)-1
		if (m.Kind != "trouble") != isLast || slices.Contains(all[:i], m) {
			r.Errorf("message %d of %d is %+v", i+1, len(all), m)
		}
	}
}

// checkOffsiteMessages expects messages that name the failed run, and the end of that trouble.
func (r *rig) checkOffsiteMessages(all []cluster.Message) {
	r.Helper()
	for _, want := range []string{r.destinationPath() + " has failed", "no longer in trouble: the offsite run"} {
		if !slices.ContainsFunc(all, func(m cluster.Message) bool { return strings.Contains(m.Message, want) }) {
			r.Errorf("no message has %q: %q", want, all)
		}
	}
}

// checkRoom waits until the drives hold just the wanted replicas. It follows the advice to empty a
// quarantine.
func (r *rig) checkRoom() {
	r.Helper()
	cluster.Wait(r, "the drives to hold just the wanted replicas", func() error {
		s, files := r.awaitCalm(), 0
		for _, why := range s.Reasons {
			if strings.HasPrefix(why.Remedy, "delete the files in the folder quarantine") {
				r.Logf("the status says: %s", why.What)
				for _, path := range r.glob(string(why.Server), "quarantine/*") {
					r.Must(os.RemoveAll(path))
				}
			}
		}
		for _, c := range s.Chunkservers {
			if c.State != status.Left {
				files += len(r.glob(string(c.ID), "chunks/*/*.chunk")) + len(r.glob(string(c.ID), "quarantine/*"))
			}
		}
		if uint64(files) > replicas*s.Chunks.Total {
			return fmt.Errorf("they have %d files for %d chunks", files, s.Chunks.Total)
		}
		return nil
	})
}

// glob looks at all drives of a server.
func (r *rig) glob(server, pattern string) []string {
	found, _ := filepath.Glob(filepath.Join(r.pathOf(server)+"*", pattern)) // the patterns are valid
	return found
}
