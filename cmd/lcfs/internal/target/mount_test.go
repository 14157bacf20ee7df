package target

import (
	"os/exec"
	"strings"
	"testing"

	"lcfs/cmd/lcfs/internal/cli"
)

// TestNamesInRemedies pastes the command of a remedy into a shell, which must get just the path.
func TestNamesInRemedies(t *testing.T) {
	for _, point := range []string{"/mnt/team", "/a;echo b", "/a';echo b;'", "/$(echo b)", "/a   b", "/a\n\x1b[7m\\"} {
		var said strings.Builder
		cli.Report(&said, NoAnswerError(point, point))
		_, command, _ := strings.Cut(said.String(), "lcfs umount ")
		command, _, _ = strings.Cut(command, " removes")
		if point == "/mnt/team" {
			command = strings.TrimSuffix(command, "'")
		}
		got, err := exec.Command("bash", "-c", "printf '<%s>' "+command).Output()
		if err != nil || string(got) != "<"+point+">" {
			t.Errorf("%q gives the shell %q, %v", said.String(), got, err)
		}
	}
}
