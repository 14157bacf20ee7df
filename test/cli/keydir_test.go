package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// createKey runs 'lcfs key create' with a new token, and returns the words that it prints.
func createKey(t *testing.T, h *home, dir string) []string {
	t.Helper()
	cmd := h.command("key", "create", dir)
	cmd.Stdin, cmd.Stderr = strings.NewReader(h.run(t, "token", "create", "--role", "client")), t.Output()
	out, err := cmd.Output()
	must(t, err)
	return strings.Fields(string(out))
}

// TestKeysFrom mounts on two machines with one directory of 'lcfs key create'.
func TestKeysFrom(t *testing.T) {
	h := newHome(t)
	owner := h.mount(t, "owner")
	key := createKey(t, h, "@/secret")
	must(t, os.Mkdir(h.path("@/none"), 0o755))
	for want, args := range map[string][]string{
		"lcfs key add " + strings.Join(key, " "): {"--keys-from=" + h.path("@/secret"), "--state-dir", "@/keys-a"},
		"has a key of its own":                   {"--keys-from", "@/secret"},
		"lcfs key create":                        {"--keys-from", "@/none"},
		"leave out --join":                       {"--keys-from", "@/secret", "--join", "-"},
	} {
		if said := h.refused(t, 1, append([]string{"mount", "@/none"}, args...)...); !strings.Contains(said, want) {
			t.Errorf("%q says %q, want %q", args, said, want)
		}
	}
	h.refused(t, 2, "mount", "@/none", "--keys-from=") // it must not mount another volume instead

	h.run(t, "key", "add", "--label", "nodes", "--mount", owner, key[0], key[1])
	a := h.mount(t, "a", "--keys-from", "@/secret", "--state-dir", "@/keys-a")
	b := h.mount(t, "b", "--keys-from", "@/secret", "--state-dir", "@/keys-b")
	must(t, os.WriteFile(a+"/file", []byte("content"), 0o644))
	wantContent(t, b+"/file", "content")
	if s := keySlots(t, h, owner)["nodes"]; len(s.Mounts) != 2 {
		t.Errorf("the member has the mounts %v", s.Mounts)
	}
	if files, _ := filepath.Glob(h.path("@/secret/*")); len(files) != 3 {
		t.Errorf("the mounts have written to the directory: %q", files)
	}

	h.run(t, "umount", b)
	if again := createKey(t, h, "@/secret"); again[0] != key[0] || again[1] != key[1] {
		t.Errorf("the key %q has become %q", key, again)
	}
	h.run(t, "mount", b, "--keys-from", "@/secret", "--state-dir", "@/keys-b")
	wantContent(t, b+"/file", "content")
	h.run(t, "umount", a)
	h.run(t, "umount", b)
	h.run(t, "umount", owner)
}
