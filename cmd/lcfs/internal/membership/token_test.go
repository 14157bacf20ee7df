package membership

import (
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lcfs/chunkserver"
	"lcfs/master"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/pki"
)

func TestReadToken(t *testing.T) {
	token := pki.Token{Role: lcfs.RoleClient, Masters: []string{"a:9400"}, Expiry: time.Now()}.String()
	dir := t.TempDir()
	for content, want := range map[string]string{
		token:                                   token,
		"\n  " + token + " \n\n":                token,
		token[:50] + "\n" + token[50:] + "\r\n": token,
		"":                                      "",

		"\uFEFF" + token + "\r\n": token,
		"\xff\xfe" + strings.Join(strings.Split(token+"\r\n", ""), "\x00") + "\x00":           token,
		"> " + token[:72] + "\n> " + token[72:] + "\n> Bye\n":                                 token,
		`{"token":"` + token + `","uses":1}`:                                                  token,
		"A token begins with lcfs1- and so on:\n\n`" + strings.ToUpper(token) + "` is yours.": token,
		"Here: " + token[:50] + token[51:] + ", bye":                                          "",
		strings.Repeat("lcfs1-a b c\n", maxToken/12):                                          "",

		" \n":      "",
		token[:50]: "",
		"lcfs1-" + strings.Repeat("a", maxToken+1): "",
	} {
		name := filepath.Join(dir, "token")
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, err := ReadToken(t.Context(), "@"+name); (err == nil) != (want != "") || err == nil && got != want {
			t.Errorf("%.60q: got %q, %v", content, got, err)
		}
	}

	r, w := io.Pipe() // which stays open, as a terminal does
	go func() { _, _ = w.Write([]byte(token + "\n")) }()
	if got, err := scanToken(r); got != token || err != nil {
		t.Errorf("pasted: %q, %v", got, err)
	}
}

// TestRefusedToken joins with a token that is no good. Nothing may stay: root's empty directory
// would keep a service from saying that there is no server yet.
func TestRefusedToken(t *testing.T) {
	token := pki.Token{Role: lcfs.RoleClient, Expiry: time.Now().Add(time.Hour), Masters: []string{"127.0.0.1:1"}}.String()
	dir := t.TempDir()
	m, c := master.Default(), chunkserver.Default()
	m.Dir, c.Disks = filepath.Join(dir, "new/master"), []string{filepath.Join(dir, "new/one"), filepath.Join(dir, "two")}
	for name, err := range map[string]error{
		"master": master.Join(t.Context(), m, token), "chunkserver": chunkserver.Join(t.Context(), c, token),
	} {
		if lcfs.KindOf(err) != lcfs.Unauthenticated {
			t.Errorf("a %s joins with %v", name, err)
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("it leaves %v, %v", left, err)
	}
}
