package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"os"
	"strings"
	"syscall"
	"testing"

	"lcfs/pkg/lcfs"
)

// callWithTag makes a call of the worker's control socket, as the CSI driver does.
func callWithTag(t *testing.T, h held, name, point, tag string) (result string, kind lcfs.Kind) {
	t.Helper()
	_, worker := h.pair(t)
	c := http.Client{Transport: &http.Transport{DisableKeepAlives: true,
		DialContext: func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("unix", socketsOf(worker)[0])
		}}}
	body, err := json.Marshal(map[string]string{"mount": point, "from": tag})
	must(t, err)
	r, err := c.Post("http://lcfs/"+name, "application/json", bytes.NewReader(body))
	must(t, err)
	defer r.Body.Close()
	var reply struct {
		Result string
		Kind   lcfs.Kind
	}
	must(t, json.NewDecoder(r.Body).Decode(&reply))
	return reply.Result, reply.Kind
}

// TestTemporarySnapshot has one outlive its mount's worker, and an operator find and delete
// another.
func TestTemporarySnapshot(t *testing.T) {
	const take, drop = "snapshot-take-temporary", "snapshot-drop-temporary"
	h := held{home: newHome(t)}
	point := h.mount(t, "m")
	h.write(t, "m/f", "then")
	path, kind := callWithTag(t, h, take, point, "one")
	if kind != 0 {
		t.Fatal(kind)
	}
	must(t, os.Remove(point+"/f"))
	_, worker := h.pair(t)
	must(t, syscall.Kill(worker, syscall.SIGKILL))
	h.run(t, "project", "list", point) // waits for the next worker
	wantContent(t, point+"/"+path+"/f", "then")
	if _, kind := callWithTag(t, h, drop, point, "one"); kind != 0 {
		t.Errorf("dropping it after a takeover: %v", kind)
	}

	path, _ = callWithTag(t, h, take, point, "two")
	name := strings.TrimPrefix(path, ".snapshots/")
	if list := h.run(t, "snapshot", "list"); !strings.Contains(list, name) || !strings.Contains(list, "temporary") {
		t.Errorf("the list lacks %q:\n%s", name, list)
	}
	if list := h.run(t, "snapshot", "list", "--json"); strings.Contains(list, name) {
		t.Errorf("scripts see it: %s", list)
	}
	if status := h.run(t, "status"); !strings.Contains(status, " and 1 temporary, holding ") {
		t.Errorf("the status is\n%s", status)
	}
	h.run(t, "snapshot", "delete", "--", name)
	if _, kind := callWithTag(t, h, drop, point, "two"); kind != lcfs.NotFound {
		t.Errorf("dropping a deleted one: %v", kind)
	}
}
