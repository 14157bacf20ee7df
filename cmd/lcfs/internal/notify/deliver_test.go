package notify

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"
	"unicode/utf8"

	"lcfs/internal/status"
)

// oddMessage has a name that a shell, a mail program or a chat might take for more than text.
func oddMessage(file string) message {
	name := "$(touch " + file + ") `touch " + file + "`\r\nBcc: x\n.\n~!id\n``` <!channel> @everyone \x1b[2J\x00\xff"
	s := &status.Cluster{Health: status.Degraded}
	for range 100 {
		s.Reasons = append(s.Reasons, status.Reason{Health: status.Degraded, What: name, Remedy: strings.Repeat("ä", 999)})
	}
	return describe(&sight{status: s})
}

func TestTextStaysText(t *testing.T) {
	file, output := filepath.Join(t.TempDir(), "file"), &strings.Builder{}
	m := oddMessage(file)
	if err := (&Settings{Command: `printf '%s\n' "$LCFS_SUBJECT"; cat`}).deliver(t.Context(), m, output); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(file); err == nil {
		t.Error("the shell has run a name")
	}
	for line := range strings.Lines(output.String()) {
		begins := strings.HasPrefix(line, "lcfs on ") || strings.HasPrefix(line, "- ") || line == "\n"
		if !begins || len(line) > 998 || !utf8.ValidString(line) || strings.ContainsAny(line, "\r\x1b\x00") {
			t.Errorf("the command gets the line %q", line)
		}
	}
	var got struct{ Text, Content, Message string }
	if err := json.Unmarshal(m.encode(), &got); err != nil || got.Text != got.Content || len(got.Message) > 4096 ||
		!strings.HasPrefix(m.text(), got.Message[:3990]) {
		t.Fatalf("%v: %s", err, m.encode())
	}
	if strings.Count(got.Text, "`") != 6 || strings.ContainsAny(got.Text, "<>@") || len(got.Text) > 2000 {
		t.Errorf("a chat gets %q", got.Text)
	}
}

func TestCommandGetsUTF8(t *testing.T) {
	t.Setenv("LC_CTYPE", "")
	t.Setenv("LANG", "")
	for locale, want := range map[string]string{"": "C.UTF-8", "POSIX": "C.UTF-8", "de_DE.UTF-8": "de_DE.UTF-8"} {
		t.Setenv("LC_ALL", locale)
		output := &strings.Builder{}
		err := (&Settings{Command: `printf %s "$LC_ALL"`}).deliver(t.Context(), message{}, output)
		if err != nil || !strings.HasSuffix(output.String(), want) {
			t.Errorf("in the locale %q, the command gets %q: %v", locale, output, err)
		}
	}
}

func TestFailuresKeepTheSecret(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/secret/moved":
			http.Redirect(w, r, "/secret/new", http.StatusFound)
		case "/secret/refused":
			http.Error(w, r.URL.Path, http.StatusTooManyRequests)
		case "/secret/garbled":
			conn, _, _ := http.NewResponseController(w).Hijack()
			fmt.Fprintf(conn, "POST %s\r\n\r\n", r.URL.Path)
			conn.Close()
		}
	})
	plain, untrusted, closed := httptest.NewServer(handler), httptest.NewTLSServer(handler), httptest.NewServer(handler)
	defer plain.Close()
	defer untrusted.Close()
	closed.Close()
	for want, s := range map[string]Settings{
		"redirects":       {URL: plain.URL + "/secret/moved"},
		"429":             {URL: plain.URL + "/secret/refused"},
		"no valid answer": {URL: plain.URL + "/secret/garbled"},
		"certificate":     {URL: untrusted.URL + "/secret"},
		"refused":         {URL: closed.URL + "/secret"},
		"status 3":        {Command: "echo secret >&2; exit 3"},
	} {
		got := fmt.Sprint(s.deliver(t.Context(), message{}, nil))
		if !strings.Contains(got, want) || strings.Contains(got, "secret") || strings.Contains(got, "127.0.0.1") {
			t.Errorf("want %q, got %q", want, got)
		}
	}
}

// TestHangingCommand checks that the children of a command end with it.
func TestHangingCommand(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "fifo")
	if err := syscall.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	failed := make(chan error)
	go func() { failed <- (&Settings{Command: "sleep 600 >" + fifo + " & wait"}).deliver(ctx, message{}, nil) }()
	f, err := os.Open(fifo)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	if cancel(); <-failed == nil {
		t.Error("the message counts as delivered")
	}
	_ = f.SetDeadline(time.Now().Add(2 * time.Minute))
	if _, err := io.ReadAll(f); err != nil {
		t.Error("the child lives on:", err)
	}
}

func TestSettingsFile(t *testing.T) {
	config := filepath.Join(t.TempDir(), "lcfs.toml")
	t.Setenv("LCFS_CONFIG", config)
	s := Settings{URL: "http://127.0.0.1/secret", Delay: time.Minute}
	if err := os.WriteFile(config, nil, 0o644); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Save(t.Context()); err != nil {
		t.Fatal(err)
	}
	if got, err := Load(); err != nil || got.URL != s.URL || got.Delay != s.Delay {
		t.Fatalf("loaded %+v, %v", got, err)
	}
	for text, mode := range map[string]os.FileMode{`url = "http://127.0.0.1/secret"`: 0o640, `url = secret`: 0o600,
		`url = "secret"`: 0o600} {
		if os.WriteFile(Path(), []byte(text), 0) != nil || os.Chmod(Path(), mode) != nil {
			t.Fatal("cannot write the file")
		}
		if _, err := Load(); err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("%s with mode %o: %v", text, mode, err)
		}
	}
}
