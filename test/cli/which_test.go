package cli

import (
	"io"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"filippo.io/age"
	"filippo.io/age/armor"
)

// in returns the home as it is for a person whose working directory is dir.
func (h *home) in(dir string) *home {
	there := *h
	there.as = append(slices.Clone(h.as), "env", "-C", dir)
	return &there
}

// TestWhichCluster has a user with mounts in other data directories than the default one.
func TestWhichCluster(t *testing.T) {
	h := newUser(t)
	a, b, usual := h.point(t, "a"), h.point(t, "b"), h.point(t, "usual")
	shows := func(h *home, point string, args ...string) {
		t.Helper()
		if said := h.run(t, append([]string{"status"}, args...)...); !strings.Contains(said, point+" ") {
			t.Errorf("status %v does not show %s:\n%s", args, point, said)
		}
	}
	refuses := func(h *home, status int, want string, args ...string) {
		t.Helper()
		if said := h.refused(t, status, args...); !strings.Contains(said, want) {
			t.Errorf("%v says %q, want %q", args, said, want)
		}
	}
	h.run(t, "mount", a, "--data-dir=~/data-a")
	shows(h, a)
	h.run(t, "snapshot", "create", "first")
	refuses(h, 1, "no master runs", "status", "--data-dir", "@/none")

	h.run(t, "mount", b, "--data-dir=~/data-b")
	refuses(h, 1, "add '--mount @/a' or '--mount @/b'", "snapshot", "create", "guessed")
	refuses(h, 2, "give one of them", "status", a, "--data-dir", "@/data-b")
	shows(h, b, b)
	shows(h.in(a), a)
	shows(h.in(a), b, "../b/missing")
	h.in(b).run(t, "snapshot", "create", "second")
	h.in(b).run(t, "key", "list")

	h.run(t, "mount", usual)
	shows(h, usual)
	shows(h.in(a), a)
	refuses(h.in(a), 1, "add '--mount @/a'", "snapshot", "delete", "first")
	h.run(t, "snapshot", "create", "third", "--mount", a)
	names := regexp.MustCompile(`first|second|third|guessed`)
	for point, want := range map[string]string{a: "first third", b: "second", usual: ""} {
		said := h.run(t, "snapshot", "list", "--mount", point)
		if got := strings.Join(names.FindAllString(said, -1), " "); got != want {
			t.Errorf("%s has the snapshots %q, want %q", point, got, want)
		}
	}

	h.run(t, "umount", usual)
	h.run(t, "umount", b)
	shows(h, a)
	refuses(h, 1, "does not run", "set", "replicas=1")
	h.run(t, "umount", a)
}

// TestTwoIdentities has one user mount a volume with two identities.
func TestTwoIdentities(t *testing.T) {
	h := newUser(t)
	owner, guest, other := h.point(t, "owner"), h.point(t, "guest"), h.point(t, "other")
	h.run(t, "mount", owner, "--data-dir", "@/data")
	letIn(t, h, owner, "guest")
	for label, args := range map[string][]string{"creator": nil, "guest": {"--state-dir", "@/keys-guest"}} {
		for line := range strings.Lines(h.run(t, append([]string{"key", "list"}, args...)...)) {
			if strings.Contains(line, "(this machine)") != strings.HasPrefix(line, label+" ") {
				t.Errorf("for %s, the list has %q", label, line)
			}
		}
	}
	h.run(t, "key", "rotate") // only the creator can

	// the guest's mount leads to the masters, but never to the master of another cluster
	h.run(t, "mount", other)
	if said := h.run(t, "status", guest); !strings.Contains(said, owner+" ") {
		t.Errorf("the status of the guest's mount is\n%s", said)
	}
	if said := h.refused(t, 1, "snapshot", "schedule", "off", "--mount", guest); !strings.Contains(said,
		"no master of @/guest runs") {
		t.Errorf("a command for masters says %q", said)
	}
	for _, point := range []string{other, guest, owner} {
		h.run(t, "umount", point)
	}
}

// TestRecoveryNote checks what a recovery copy says, and that earlier releases and age can read it.
func TestRecoveryNote(t *testing.T) {
	h := newHome(t)
	h.run(t, "umount", h.mount(t, "mnt"))
	key, err := os.ReadFile(onlyMatch(t, h.path("@/keys/*/volume.key")))
	must(t, err)
	recovery := func(args ...string) string {
		cmd := h.command(append([]string{"key", "recovery"}, args...)...)
		cmd.Stdin = strings.NewReader("pass\n")
		text, err := cmd.Output()
		must(t, err)
		return string(text)
	}
	text := recovery()
	volume := regexp.MustCompile(`(?m)^volume (\w+)`).FindSubmatch(key)[1]
	for _, want := range []string{"a key of lcfs", string(volume), "made     20", h.path("@/data"), "lcfs key restore"} {
		if !strings.Contains(text, want) {
			t.Errorf("the copy does not say %q:\n%s", want, text)
		}
	}
	// earlier releases read from the first mention of the armor's first line
	id, err := age.NewScryptIdentity("pass")
	must(t, err)
	r, err := age.Decrypt(armor.NewReader(strings.NewReader(text[strings.Index(text, armor.Header):])), id)
	must(t, err)
	if got, err := io.ReadAll(r); err != nil || string(got) != string(key) {
		t.Errorf("age does not read the key: %v", err)
	}
	if _, err := io.ReadAll(armor.NewReader(strings.NewReader(recovery("--bare")))); err != nil {
		t.Errorf("age does not read a bare copy: %v", err)
	}
}
