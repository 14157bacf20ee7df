package nomount

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"lcfs/test/harness"
)

// checkpointPattern matches only the long names beside drafts.
var checkpointPattern = ".lcfs-*" + strings.Repeat("[0-9]", 100)

// interruptCopy sends a signal to a copy of the file "image" once its draft has a checkpoint. It
// repeats a copy that was too fast for that.
func (m *machine) interruptCopy(t *testing.T, r route, signal syscall.Signal) (ended result) {
	t.Helper()
	exists := func(pattern string) bool {
		found, _ := filepath.Glob(r.to + "/" + pattern)
		return len(found) > 0
	}
	const tries = 10
	for range tries {
		check(t, os.RemoveAll(r.to))
		cmd := m.command(t, r.args...)
		wait := start(t, cmd)
		harness.Await(t, "a checkpoint", func() bool { return exists(checkpointPattern) || exists("image") })
		_ = cmd.Process.Signal(signal) // it may have ended
		if ended = wait(); !exists("image") {
			return ended
		}
	}
	t.Fatalf("%s has ended %d times without a checkpoint", ended.command, tries)
	return ended
}

func TestResume(t *testing.T) {
	forGetAndPut(t, func(t *testing.T, m *machine, verb string) {
		r, content := m.newRoute(verb, "dir"), append(randomBytes(24<<20), make([]byte, 200<<20)...)
		writeFile(t, r.from+"/image", content)
		resume := func() (resumed int) {
			ran := m.run(t, r.with("--json")...).want(t, 0)
			wantContent(t, r.to+"/image", content)
			wantNames(t, r.to, "image")
			return decode[struct {
				Resumed int `json:"resumed_bytes"`
			}](t, ran).Resumed
		}
		m.interruptCopy(t, r, syscall.SIGKILL)
		if resume() == 0 {
			t.Error("the copy begins anew after a kill")
		}

		m.interruptCopy(t, r, syscall.SIGINT).want(t, 1, "the same command resumes it")
		was, err := os.Stat(r.from + "/image")
		check(t, err)
		f, err := os.OpenFile(r.from+"/image", os.O_WRONLY, 0)
		check(t, err)
		content[0]++
		_, err = f.Write(content[:1])
		check(t, err, f.Close(), os.Chtimes(f.Name(), time.Time{}, was.ModTime()))
		resume()
		check(t, os.RemoveAll(r.from), os.RemoveAll(r.to))
	})
}
