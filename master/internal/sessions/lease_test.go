package sessions

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// Faults that lease.pml can have; without -DNO_TIME also sessions that end because they are silent.
const (
	calls    = "-DNO_TIME -DOPS=2 -DBREAKS=0 -DLEADERS=0 -DENDS=0"
	breaks   = "-DNO_TIME -DOPS=2 -DBREAKS=1 -DLEADERS=0 -DENDS=0"
	leaders  = "-DNO_TIME -DOPS=1 -DBREAKS=0 -DLEADERS=1 -DENDS=0"
	sleeps   = "-DNO_TIME -DOPS=1 -DBREAKS=0 -DLEADERS=1 -DENDS=0 -DSLEEPS=1"
	silence  = "-DOPS=1 -DBREAKS=0 -DLEADERS=0 -DENDS=1"
	distance = "-DNO_TIME -DOPS=1 -DBREAKS=0 -DLEADERS=0 -DENDS=0 -DTURNS=1 -DGUESSES=1"
	holds    = "-DNO_TIME -DOPS=1 -DBREAKS=1 -DLEADERS=0 -DENDS=0 -DHOLDS=1 -DGUESSES=1"

	// A mount rests: beside a change of leader, beside gifts, or after an ordinary sleep note.
	rests     = "-DNO_TIME -DOPS=1 -DBREAKS=0 -DLEADERS=1 -DENDS=0 -DRESTS=1"
	restGifts = "-DNO_TIME -DOPS=1 -DBREAKS=0 -DLEADERS=0 -DENDS=0 -DRESTS=1 -DGUESSES=1"
	restNotes = rests + " -DSLEEPS=1"
)

// rotation selects rotation.pml in place of lease.pml.
const rotation = "-DROTATION"

// TestProtocol looks at every state that each model can reach.
func TestProtocol(t *testing.T) {
	t.Parallel()
	for name, faults := range map[string]string{"calls": calls, "leaders": leaders, "sleeps": sleeps,
		"silence": silence, "breaks": breaks, "distance": distance, "holds": holds, "rotation": rotation,
		"rests": rests, "restGifts": restGifts, "restNotes": restNotes} {
		if slices.Contains([]string{breaks, sleeps, rests, restNotes}, faults) && testing.Short() {
			continue // take longer than all others
		}
		if faults == calls && !testing.Short() {
			continue // breaks has all its states
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if out := runSpin(t, faults); !strings.Contains(out, "errors: 0") ||
				strings.Contains(out, "depth too small") {
				t.Errorf("%s\n%s", faults, out)
			}
		})
	}
}

// guards maps each rule that a model names to the faults that show its purpose.
var guards = map[string]string{
	// what was read before a lease came is not believed under it
	"SINCE": calls,
	// a lease to write goes back after the changes made under it
	"FLUSH": calls,
	// no lease while a request of another is worked on that it stands against
	"USES": calls,
	// a Get waits for the lease to write of another
	"WAITING": calls,
	// a Commit is refused while another has any lease
	"REFUSAL": calls,
	// no lease while one is on its way back
	"RETURN_FIRST": calls,
	// a mount returns an unused lease only after it has asked for the recall
	"ASKING": calls,
	// a turn refuses no commit while it waits for a lease
	"TURN_LEASES": distance,
	// no lease beside the turn of another
	"TURN_USES": distance,
	// a turn gets its gifts only when the conflicting leases are back
	"TURN_GIFTS": distance,
	// a hello lists a kept lease as returning
	"KEPT": holds,
	// a mount goes to the back after its hold
	"ROTATION": rotation,
	// a waiting turn keeps leases from the mounts after it
	"RESERVATION": rotation,
	// a flush passes a turn that waits for a lease
	"PASSING": rotation,
	// no write lease beside open files for a mount whose own flush may have to wait
	"OPEN_RULE": rotation,
	// a grant lists the open files of other mounts
	"LIST": rotation,
	// a command that comes twice takes effect once
	"NUMBERS": breaks,
	// a new stream tells which leases are on their way back
	"RETURNING": breaks,
	// a new leader serves nobody until all have said what they hold
	"GRACE": leaders,
	// but for what their own leases cover
	"OWN": leaders,
	// a mount that was away believes nothing under a lease to read
	"SLEPT": sleeps,
	// nor does one that may have missed that it was away
	"MISSED": sleeps,
	// the log hears that a session is back before its mount is welcomed
	"WAKE": sleeps,
	// a mount that says that it rests trusts no lease any more
	"REST_RETURN": restGifts,
	// a mount rests only with nothing to flush
	"REST_FLUSH": calls + " -DRESTS=1",
	// a resting session gets no gift
	"REST_GIFT": restGifts,
	// the leases of a resting session end only after the log has replaced its earlier note
	"REST_NOTE": restNotes,
	// a session ends after its mount has stopped believing
	"MARGIN": strings.Replace(silence, "OPS=1", "OPS=2", 1),
	// nothing is taken from a session that has ended
	"FENCE": strings.Replace(silence, "OPS=1", "OPS=2", 1),
}

// TestGuards leaves out each rule that a model names: without it somebody has to see something
// wrong.
func TestGuards(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("takes 20 s")
	}
	for guard, faults := range guards {
		t.Run(guard, func(t *testing.T) {
			t.Parallel()
			if out := runSpin(t, faults+" -DNO_"+guard); !strings.Contains(out, "errors: 1") {
				t.Errorf("without it nothing is found\n%s", out)
			}
		})
	}
}

// runSpin has spin look at all states of a model with these definitions, until it finds an error.
func runSpin(t *testing.T, definitions string) string {
	t.Helper()
	for _, program := range []string{"spin", "gcc"} {
		if _, err := exec.LookPath(program); err != nil && os.Getenv("CI") != "true" {
			t.Skip("needs ", program)
		}
	}
	name := "lease.pml"
	if strings.HasPrefix(definitions, rotation) {
		name = "rotation.pml"
	}
	model, err := filepath.Abs(name)
	if err != nil {
		t.Fatal(err)
	}
	dir, optimize, hashBits := t.TempDir(), "-O0", "-w20"
	if strings.Contains(definitions, breaks) || strings.Contains(definitions, sleeps) {
		optimize, hashBits = "-O1", "-w24" // for fewer states this takes longer than it saves
	}
	order := "-UP_REVERSE"
	if strings.Contains(definitions, sleeps) {
		order = "-DP_REVERSE" // finds the errors in half the time
	}
	var out []byte
	for _, command := range [][]string{
		append(append([]string{"spin", "-a"}, strings.Fields(definitions)...), model),
		{"gcc", optimize, order, "-w", "-DSAFETY", "-DMEMLIM=3000", "-o", "pan", "pan.c"},
		{"./pan", "-m200000", hashBits},
	} {
		cmd := exec.Command(command[0], command[1:]...)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "LC_ALL=C")
		if out, err = cmd.CombinedOutput(); err != nil && !bytes.Contains(out, []byte("errors: 1")) {
			t.Fatalf("%s: %v\n%s", command[0], err, out)
		}
	}
	return string(out)
}
