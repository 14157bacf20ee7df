package cli

import (
	"encoding/json"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"lcfs/test/cluster"
)

// TestGuessing uses one volume as a person does who has read no manual.
func TestGuessing(t *testing.T) {
	h := newHome(t)
	h.mount(t, "mnt")
	h.write(t, "mnt/docs/report", "text")
	h.run(t, "project", "add", "@/mnt/films", "--replicas", "4")
	h.run(t, "snapshot", "new", "monday")
	h.run(t, "snapshot", "new", "a`id`")
	t.Run("names", h.guessNames)
	t.Run("completion", h.completeNames)
	t.Run("json", h.readFactsAsJSON)
	t.Run("questions", h.answerQuestions)
}

func (h *home) guessNames(t *testing.T) {
	for _, c := range []struct {
		line, want string
		status     int
	}{
		{"set replicas 2", "write 'lcfs set replicas=2'", 2}, {"set replcias=2", "did you mean replicas?", 2},
		{"set quota=1G", "lcfs project set", 2}, {"set read-only=on", "an option of 'lcfs mount'", 2},
		{"set replicas=2,coding=on", "with spaces", 2}, {"set backup-every=off", "backup-every=0", 2},
		{"project ls @/mnt/film", "did you mean @/mnt/films?", 1},
		{"snapshot schedule keep-daily=3", "did you mean daily?", 2},
		{"snapshot rm mondya", "did you mean monday?", 1}, {"snapshot diff Monday @/mnt", "did you mean monday?", 1},
		{"project rm @/mnt/flims", "did you mean @/mnt/films?", 1},
		{"info @/mnt/Docs/reprot", "did you mean @/mnt/docs/report?", 1}, {"backup @/no/such/file", "mkdir -p @/no/such", 1},
		{"restore-files @/mnt/docs/reprot --from monday", "did you mean @/mnt/docs/report?", 1},
		{"clone @/mnt/docs2 @/mnt/docs", "the source comes first", 1}, {"set @/mnt/films replicas=2", "project set", 2},
		{"restore @/mnt/docs/report", "lcfs restore-files", 1}, {"status json", "write --json", 1},
	} {
		if got := h.refused(t, c.status, strings.Fields(c.line)...); !strings.Contains(got, c.want) {
			t.Errorf("lcfs %s says %q, want %q", c.line, got, c.want)
		}
	}
}

func (h *home) completeNames(t *testing.T) {
	for line, want := range map[string]string{
		"drain ": "chunkserver-1", "server rm ma": "master-1", "key remove --mount @/mnt ": "creator",
		"snapshot delete ": "monday", "restore-files @/mnt/docs --from ": "monday", "set balance=f": "balance=fast",
		"set rep": "replicas=", "umount ": "@/mnt", "token create --role ": "client",
	} {
		var got string
		cluster.Wait(t, "the completion of "+line, func() error { // a completion gives up on a busy machine
			got = h.run(t, strings.Split("__complete "+line, " ")...)
			if !slices.Contains(strings.Fields(got), h.path(want)) {
				return errors.New(got)
			}
			return nil
		})
		if strings.Contains(got, "`") {
			t.Errorf("lcfs %s offers a command to the shell: %s", line, got)
		}
	}
	if got := h.run(t, "__complete", "drain", "--data-dir", "@/none", "--mount", "@/none", ""); got != ":4" {
		t.Errorf("without a cluster, the completion is %q", got)
	}
}

func (h *home) readFactsAsJSON(t *testing.T) {
	must(t, os.Remove(h.path("@/mnt/docs/report")))
	for _, c := range [][2]string{
		{"restore-files @/mnt/docs --from monday -n", `"action": "restore"`},
		{"restore-files @/mnt/docs --from monday -y", `/mnt/docs/report"`},
		{"clone @/mnt/docs @/mnt/copy", `"bytes": 4`}, {"scrub", `"damaged": 0`}, {"snapshot schedule daily=8", `"daily":8`},
	} {
		if got := h.run(t, strings.Fields(c[0]+" --json")...); !json.Valid([]byte(got)) || !strings.Contains(got, c[1]) {
			t.Errorf("lcfs %s --json prints %s", c[0], got)
		}
	}
}

// answerQuestions says no, and then yes. The second question shows that the first answer has
// changed nothing.
func (h *home) answerQuestions(t *testing.T) {
	const question = "Go on? [y/N]"
	for _, line := range []string{"project set @/mnt/films --snapshots off", "project delete @/mnt/films",
		"project create @/mnt/docs --replicas 2", "project set @/mnt/docs --replicas 1",
		"token revoke", "project set @/mnt/docs --quota 100", "set coding-after=6m",
		"set replicas=1", "set backup-every=0", "snapshot schedule off", "snapshot delete monday"} {
		for _, answer := range []string{"n\n", "y\ny\n"} {
			said, ok := h.runAndType(t, line, answer)
			if ok != (answer[0] == 'y') || !strings.Contains(said, question) {
				t.Errorf("lcfs %s, answered with %q: success is %v after %q", line, answer, ok, said)
			}
		}
	}
	if said, _ := h.runAndType(t, "server remove nonesuch", "n\n"); strings.Contains(said, question) {
		t.Errorf("lcfs asks about a server that does not exist: %s", said)
	}
	for _, c := range [][2]string{{"set replicas=3", "now has replicas=3"}, {"set replicas=2 -y", "now has replicas=2"},
		{"snapshot schedule daily=1", "now has daily=1"}, {"sync @/mnt", "is durable"}, {"backup @/backup", "is in the file"}} {
		if said, ok := h.runAndType(t, c[0], "n\n"); !ok || !strings.Contains(said, c[1]) {
			t.Errorf("lcfs %s: success is %v after %q", c[0], ok, said)
		}
	}
}

// runAndType runs a command line with stdin and stderr at a terminal, and returns the text there.
func (h *home) runAndType(t *testing.T, line, typed string) (said string, succeeded bool) {
	person, program := openTerminal(t)
	cmd := h.command(strings.Fields(line)...)
	cmd.Stdin, cmd.Stderr = program, program
	_, err := person.WriteString(typed)
	must(t, err)
	must(t, cmd.Start())
	program.Close()
	text, _ := io.ReadAll(person) // ends with EIO
	return string(text), cmd.Wait() == nil
}
