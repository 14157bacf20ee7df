package cli

import (
	"io"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

// TestQuestionInBackground runs the commands that ask about a plan as background jobs of a shell.
// A job that reads from the terminal is stopped, and 'wait' then returns 128 plus SIGTTIN.
func TestQuestionInBackground(t *testing.T) {
	h := newHome(t)
	point := h.mount(t, "mnt")
	h.shellIn(t, point, `echo old >file; touch aside.until-2020-01-01_00.00.00`)
	h.run(t, "snapshot", "create", "s")
	h.shellIn(t, point, `rm file`)
	h.run(t, "sync", point)
	for _, line := range []string{"undo --by creator --since s", "clean-up --discard", "restore-files --from s"} {
		job := h.command(append(strings.Fields(line), point)...)
		shell := exec.Command("bash", "-mc", `"$@" & wait $!; echo "status $?"; kill -KILL %1`, "bash")
		shell.Args, shell.Env = append(shell.Args, job.Args...), job.Env
		person, program := openTerminal(t)
		shell.Stdin, shell.Stdout, shell.Stderr = program, program, program
		shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
		must(t, shell.Start())
		program.Close()
		said, _ := io.ReadAll(person) // ends with EIO
		_ = shell.Wait()              // kill fails unless the job was stopped
		wantText(t, string(said), "there is no terminal to ask for confirmation; run it with --yes")
		wantText(t, string(said), "status 2")
	}
	h.shellIn(t, point, `test ! -e file; ls aside.until-*`)
	h.run(t, "umount", point)
}
