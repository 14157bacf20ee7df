package cli

import (
	"io"
	"os/exec"
	"strings"
	"syscall"
	"testing"
)

// TestQuestionInBackground runs the commands that must ask as background jobs of a shell.
// A job that reads from the terminal is stopped, and 'wait' then returns 128 plus SIGTTIN.
func TestQuestionInBackground(t *testing.T) {
	h := newHome(t)
	point := h.mount(t, "mnt")
	h.shellIn(t, point, `echo old >file; mkdir dir; touch dir/file; touch aside.until-2020-01-01_00.00.00`)
	h.run(t, "snapshot", "create", "s")
	h.shellIn(t, point, `rm file`)
	h.run(t, "sync", point)
	for line, path := range map[string]string{"undo --by creator --since s": point, "clean-up --discard": point,
		"restore-files --from s": point, "project create": point + "/dir"} {
		job := h.command(append(strings.Fields(line), path)...)
		shell := exec.Command("bash", "-mc", `"$@" & wait $!; echo "status $?"; kill -KILL %1`, "bash")
		shell.Args, shell.Env = append(shell.Args, job.Args...), job.Env
		person, program := openTerminal(t)
		shell.Stdin, shell.Stdout, shell.Stderr = program, program, program
		shell.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
		must(t, shell.Start())
		program.Close()
		said, _ := io.ReadAll(person) // ends with EIO
		_ = shell.Wait()              // kill fails unless the job was stopped
		wantText(t, string(said), "there is no terminal to ask for confirmation; ")
		wantText(t, string(said), " with --yes")
		wantText(t, string(said), "status 2")
	}
	h.shellIn(t, point, `test ! -e file; ls aside.until-*`)
	h.run(t, "umount", point)
}
