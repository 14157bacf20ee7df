package settings

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestUnquotedValues(t *testing.T) {
	path := filepath.Join(t.TempDir(), "lcfs.toml")
	for line, want := range map[string]string{
		"memory-limit = 2G":          `memory-limit = "2G"`,
		"zone=rack-1 # the left one": `zone = "rack-1"`,
		"read-only = yes":            `read-only = "yes"`,
		"data-dir = /srv/my files":   `data-dir = "/srv/my files"`,
		"master = [a:9400, b:9400]":  `master = "a:9400,b:9400"`,
		"master = 10.0.0.1":          `master = "10.0.0.1"`,
		"zone = “rack-1”":            `zone = "rack-1"`,
		"secret-key = hunter2":       `secret-key = "…"`,
		`zone = "rack-1`:             "",
		"zone = 1\nzone = 2":         "",
		"zone = [\n1 2]":             "",
	} {
		for _, end := range []string{"", "\n", "\r\nverbose = true\r\n"} {
			if err := os.WriteFile(path, []byte("replicas = 2\n"+line+end), 0o600); err != nil {
				t.Fatal(err)
			}
			_, err := DecodeFile(path, new(any))
			_, got, _ := strings.Cut(fmt.Sprint(err), "line 2 needs quotes; write ")
			if err == nil || got != want {
				t.Errorf("%q gives %v, want %s", line+end, err, want)
			}
		}
	}
	if _, err := DecodeFile("/dev/zero", new(any)); err == nil {
		t.Error("an endless file is read")
	}
}
