package baddays

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"

	"lcfs/test/cluster"
	"lcfs/test/harness"
)

var silenceLimit = regexp.MustCompile(`((?:read|write)Silence += )\d+ \* time\.Minute`)

// buildImpatientProgram builds an lcfs that gives up on a silent directory after five seconds.
func (r *rig) buildImpatientProgram() string {
	source, err := filepath.Abs("../../internal/offsite/watch.go")
	r.Must(err)
	text, err := os.ReadFile(source)
	r.Must(err)
	if n := len(silenceLimit.FindAll(text, -1)); n != 2 {
		r.Fatalf("%s has %d limits like %s, want 2", source, n, silenceLimit)
	}
	own := r.TempDir()
	changed, overlay, program := filepath.Join(own, "watch.go"), filepath.Join(own, "overlay"), filepath.Join(own, "lcfs")
	r.Must(os.WriteFile(changed, silenceLimit.ReplaceAll(text, []byte("${1}5 * time.Second")), 0o600))
	list, err := json.Marshal(map[string]any{"Replace": map[string]string{source: changed}})
	r.Must(err)
	r.Must(os.WriteFile(overlay, list, 0o600))
	harness.Output(r, exec.Command("go", "build", "-ldflags=-s -w", "-overlay", overlay, "-o", program, "lcfs/cmd/lcfs"))
	return program
}

// freezeDestination lets two runs give up on the frozen drive. The kernel keeps their processes
// until the thaw, so the second run shows that the first one has released the cluster's lock.
func freezeDestination(r *rig, name string) {
	program := r.buildImpatientProgram()
	r.drives[name].freeze()
	for range 2 {
		run := r.Command("offsite", "run")
		run.Path = program
		log, err := os.Create(filepath.Join(r.TempDir(), "log"))
		r.Must(err)
		defer log.Close()
		run.Stderr = log
		r.Must(run.Start())
		r.hungRuns = append(r.hungRuns, run)
		r.Cleanup(func() { _ = run.Process.Kill() }) // it has mostly ended
		want := r.destinationPath() + " has not answered for"
		cluster.Wait(r, "the run to give up", func() error {
			said, _ := os.ReadFile(log.Name()) // an error makes the wait fail
			if !strings.Contains(string(said), want) || !strings.Contains(string(said), silenceRemedy) {
				return fmt.Errorf("it says %q", said)
			}
			r.Logf("the run says: %s", said)
			return nil
		})
	}
}

const silenceRemedy = "check its disk or its file server"

// thawDestination lets the runs of freezeDestination end.
func thawDestination(r *rig, d *drive) {
	d.thaw()
	for _, run := range r.hungRuns {
		if err := run.Wait(); run.ProcessState.ExitCode() != 1 {
			r.Fatalf("a run that has given up ends with %v, want the exit status 1", err)
		}
	}
}
