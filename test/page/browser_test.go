package page

import (
	"bufio"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"testing"

	"lcfs/test/cluster"
)

// browser is a headless Chromium with one open page. The test controls it through a pipe, with the
// DevTools protocol.
type browser struct {
	t       testing.TB
	to      *os.File
	from    *bufio.Reader
	session string // of the page
	calls   int
}

// findChromium returns the path of Chromium. Without Chromium, the test is skipped outside CI.
func findChromium(t testing.TB) string {
	t.Helper()
	program, err := exec.LookPath("chromium")
	if err != nil && os.Getenv("CI") != "true" {
		t.Skip("looking at the page needs chromium")
	}
	if err != nil {
		t.Fatal(err)
	}
	return program
}

// openInBrowser starts a browser and opens a URL of this machine in it.
func openInBrowser(t testing.TB, program, url string) *browser {
	t.Helper()
	theirs, to, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	from, its, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	profile := t.TempDir()
	args := []string{"--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
		"--disable-component-update", "--disable-sync", "--user-data-dir=" + profile, "--remote-debugging-pipe"}
	if os.Geteuid() == 0 {
		args = append(args, "--no-sandbox")
	}
	cmd := exec.Command(program, args...)
	cmd.ExtraFiles = []*os.File{theirs, its} // Chromium expects the pipes as descriptors 3 and 4
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	theirs.Close()
	its.Close()
	b := &browser{t: t, to: to, from: bufio.NewReader(from)}
	t.Cleanup(func() {
		_ = b.call("Browser.close", nil, nil)
		_ = cmd.Wait() // the exit status does not matter
		// child processes of the browser may still write to the profile
		cluster.Wait(t, "the browser to leave its files", func() error { return os.RemoveAll(profile) })
		to.Close()
		from.Close()
	})
	var target struct{ TargetID string }
	err = b.call("Target.createTarget", map[string]any{"url": url}, &target)
	var attached struct{ SessionID string }
	if err == nil {
		err = b.call("Target.attachToTarget", map[string]any{"targetId": target.TargetID, "flatten": true}, &attached)
	}
	if err != nil {
		t.Fatal(err)
	}
	b.session = attached.SessionID
	return b
}

// call sends one request to the browser and decodes the answer. It skips the browser's events.
func (b *browser) call(method string, params, result any) error {
	b.calls++
	request := map[string]any{"id": b.calls, "method": method}
	if params != nil {
		request["params"] = params
	}
	if b.session != "" && method != "Browser.close" {
		request["sessionId"] = b.session
	}
	text, err := json.Marshal(request)
	if err != nil {
		return err
	}
	if _, err := b.to.Write(append(text, 0)); err != nil {
		return err
	}
	for {
		text, err := b.from.ReadBytes(0)
		if err != nil {
			return err
		}
		var answer struct {
			ID            int
			Result, Error json.RawMessage
		}
		if err := json.Unmarshal(text[:len(text)-1], &answer); err != nil {
			return err
		}
		switch {
		case answer.ID != b.calls:
		case answer.Error != nil:
			return fmt.Errorf("%s: %s", method, answer.Error)
		case result == nil:
			return nil
		default:
			return json.Unmarshal(answer.Result, result)
		}
	}
}

// text returns the visible text of the element that a CSS selector finds.
func (b *browser) text(element string) (string, error) {
	return b.evaluate("document.querySelector('" + element + "')?.innerText")
}

// evaluate returns the value of an expression of JavaScript as text.
func (b *browser) evaluate(expression string) (string, error) {
	var r struct{ Result struct{ Value string } }
	err := b.call("Runtime.evaluate", map[string]any{"expression": "String(" + expression + ")"}, &r)
	return r.Result.Value, err
}
