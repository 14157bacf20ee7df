package cli

import (
	"bufio"
	"io"
	"os"
	"testing"
)

// changeDuringCleanUp opens, writes and moves files while the command asks. It must spare them.
func changeDuringCleanUp(t *testing.T, h *home, mount string) {
	const stamp = ".until-2020-01-01_00.00.00"
	h.shellIn(t, mount, `mkdir late; cd late; mkdir moved filled; touch idle opened written moved/f
		for f in *; do mv $f $f`+stamp+`; done`)
	wantText(t, h.refused(t, 2, "clean-up", "--discard", mount+"/late"), "no terminal")
	wantText(t, h.refused(t, 2, "clean-up", "--since", "2h", mount), "--by is missing")
	wantText(t, h.refused(t, 2, "clean-up", "--by", "laptop", mount), "--since is missing")
	wantText(t, h.refused(t, 2, "clean-up", "--by", "laptop", "--since", "2h", "--until", "14:00"), "as in the names")
	cmd := h.command("clean-up", "--discard", mount+"/late")
	person, program := openTerminal(t)
	cmd.Stdin = program
	pipe, err := cmd.StdoutPipe()
	must(t, err)
	must(t, cmd.Start())
	out := bufio.NewReader(pipe)
	_, err = out.ReadString('?')
	must(t, err)
	f, err := os.Open(mount + "/late/opened" + stamp)
	must(t, err)
	h.shellIn(t, mount+"/late", `echo work >written`+stamp+`; touch filled`+stamp+`/new; mv moved* kept`)
	_, err = person.WriteString("y\n")
	must(t, err)
	said, _ := io.ReadAll(out)
	if _ = cmd.Wait(); cmd.ProcessState.ExitCode() != 1 {
		t.Errorf("the clean-up ends with %v:\n%s", cmd.ProcessState, said)
	}
	must(t, f.Close())
	wantText(t, string(said), "opened"+stamp+": it is open on creator")
	h.shellIn(t, mount+"/late", `test ! -e idle*; ls opened* written* filled*/new kept/f; rm -r ../late`)
}
