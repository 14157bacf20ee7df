package cli

import (
	"os"
	"strings"
	"testing"
)

// TestEndlessInput gives an endless device to each command that reads a file or a pipe.
func TestEndlessInput(t *testing.T) {
	h := newHome(t)
	h.run(t, "umount", h.mount(t, "mnt"))
	h.as = []string{"prlimit", "--data=2000000000"} // a fault must not take the machine's memory
	program, err := os.ReadFile("../../bin/lcfs")
	must(t, err)
	must(t, os.WriteFile(h.dir+"/lcfs", program, 0o755))
	keys := onlyMatch(t, h.path("@/keys/*"))
	for _, name := range []string{"masters", "identity.pem"} {
		h.shell(t, `cp -a "$1" "$2"; mknod -m 600 "$2/zero" c 1 5; mv "$2/zero" "$2/$3"`, keys, h.dir+"/"+name, name)
	}
	for args, want := range map[string]string{
		"key restore /dev/zero":                         "it is no recovery copy",
		"status --config /dev/zero":                     "more than 1 MiB",
		"mount --join=@/dev/zero --state-dir @/k @/mnt": "token",
		"restore /dev/zero --data-dir @/new":            "no backup",
		"mount --keys-from @/masters @/mnt":             "more than 1 MiB",
		"mount --keys-from @/identity.pem @/mnt":        "more than 1 MiB",
		"key protect --new-passphrase-file /dev/zero":   "more than 4096 bytes",
		"key recovery":                                  "more than 4096 bytes",
		"chunkserver --join - --disk @/disk":            "token",
	} {
		cmd := h.command(strings.Fields(args)...)
		zero, err := os.Open("/dev/zero")
		must(t, err)
		cmd.Stdin = zero
		said, _ := cmd.CombinedOutput()
		if zero.Close(); cmd.ProcessState.ExitCode() != 1 || !strings.Contains(string(said), want) {
			t.Errorf("lcfs %s ends with %v: %.300s", args, cmd.ProcessState, said)
		}
	}
}
