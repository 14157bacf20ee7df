package cli

import (
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"unicode"
)

// TestNamesInErrors: a name in an error cannot control the terminal, and is escaped only once.
func TestNamesInErrors(t *testing.T) {
	const name, want = "größe\x1b[7m\xff\u202e", `größe\x1b[7m\xff\u202e`
	var said strings.Builder
	Report(&said, Fail("clone "+Escape(name), &os.PathError{Op: "open", Path: name, Err: errors.New("no")}, ""))
	if strings.Count(said.String(), want) != 2 {
		t.Errorf("the error is %q", said.String())
	}
}

// TestPlain checks that text from other processes stays on one line and cannot control the
// terminal.
func TestPlain(t *testing.T) {
	for text, want := range map[string]string{
		`the snapshot "Jürgen's" was taken`:   `the snapshot "Jürgen's" was taken`,
		"a:/mnt\x1b[2J\n\x00\x9b was mounted": `a:/mnt\x1b[2J\n\x00\x9b was mounted`,
		"abc\u202ecba":                        `abc\u202ecba`,
	} {
		if got := Escape(text); got != want {
			t.Errorf("%q becomes %q, want %q", text, got, want)
		}
	}
}

// TestForShell has a shell read the quoted paths: 'rm -rf' must get exactly the one path.
func TestForShell(t *testing.T) {
	for _, path := range []string{"/a/b.before", "/a b", "/it's", "/$HOME/*", "/a\n'\x1b[2J\xff\\\"", "/größe"} {
		quoted := QuoteForShell(path)
		got, err := exec.Command("bash", "-c", "printf '<%s>' "+quoted).Output()
		if err != nil || string(got) != "<"+path+">" || strings.ContainsFunc(quoted, unicode.IsControl) {
			t.Errorf("%q is quoted as %s, which means %q, %v", path, quoted, got, err)
		}
	}
}
