package notify

import (
	"os"
	"path/filepath"
	"testing"
)

func TestFindMissingProgram(t *testing.T) {
	dir := t.TempDir()
	for name, mode := range map[string]os.FileMode{"there": 0o700, "text": 0o600} {
		if err := os.WriteFile(filepath.Join(dir, name), nil, mode); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir)
	for command, want := range map[string]string{
		`gone -s "$LCFS_SUBJECT" ops@example.com`: "gone",
		`gone -s "$(hostname)"`:                   "gone",
		`A=1 B="x y" gone`:                        "gone",
		`there 2>&1 | gone`:                       "gone",
		"echo 'a; b' && there;\n gone":            "gone",
		dir + "/gone":                             dir + "/gone",
		dir + "/text":                             dir + "/text",

		"":                               "",
		dir[1:] + "/there":               "",
		`there "a | \" ; b" 'c; d' \; e`: "",
		"there \\\n gone":                "",
		`there >&2 # ; gone`:             "",
		`there "$(there "a; b")"`:        "",
		"there <<END\ngone\nEND":         "",
		`there >| gone`:                  "",
		`gone || there`:                  "",
		`cd /opt; ./gone`:                "",
		`. /etc/profile; gone`:           "",
		`PATH=/opt gone`:                 "",
		`gone () { there; }; gone`:       "",
		`if there; then there; fi`:       "",
		`$MAILER; ~/gone`:                "",
		`there "open; gone`:              "",
	} {
		if got := (&Settings{Command: command}).FindMissingProgram(); got != want {
			t.Errorf("%q lacks %q, want %q", command, got, want)
		}
	}
}
