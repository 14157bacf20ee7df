package heal

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"lcfs/test/cluster"
)

// follow runs 'lcfs events -f' until the test ends. told waits until that has named these, KIND
// SERVER, each once and in this order.
func (w *CheckedCluster) follow() (told func(want ...string)) {
	w.Helper()
	path := filepath.Join(w.Dir, "events")
	out, err := os.Create(path)
	w.Must(err)
	cmd := w.Command("events", "--follow", "--json")
	cmd.Stdout, cmd.Stderr = out, os.Stderr
	w.Must(cmd.Start())
	w.Must(out.Close())
	w.Cleanup(func() {
		if err := cmd.Process.Signal(syscall.SIGTERM); err != nil {
			w.Error(err)
		}
		if err := cmd.Wait(); err != nil {
			w.Errorf("lcfs events: %v", err)
		}
	})
	return func(want ...string) {
		w.Helper()
		cluster.Wait(w, "events", func() error {
			b, err := os.ReadFile(path)
			if err != nil {
				return err
			}
			var got []string
			for line := range strings.Lines(string(b)) {
				var e struct{ Kind, Server string }
				if json.Unmarshal([]byte(line), &e) == nil && slices.Contains(want, e.Kind+" "+e.Server) {
					got = append(got, e.Kind+" "+e.Server)
				}
			}
			if !slices.Equal(got, want) {
				return fmt.Errorf("of %q there are %q in\n%s", want, got, b)
			}
			return nil
		})
	}
}
