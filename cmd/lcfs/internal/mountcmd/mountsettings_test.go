package mountcmd

import (
	"bytes"
	"reflect"
	"strings"
	"testing"
	"time"

	"lcfs/cmd/lcfs/internal/daemon"
	"lcfs/cmd/lcfs/internal/membership"
)

// TestSettingsOfOtherReleases checks the JSON that workers of different releases leave one another.
func TestSettingsOfOtherReleases(t *testing.T) {
	const note = `{"point":"L23/","identity_dir":"L2tleXMvYw==","masters":["a:9400"],"zone":"z",` +
		`"memory_limit":67108864,"show":{"others":false,"read_only":true},"verbose":true}`
	want := mountSettings{point: "/m\xff", identityDir: "/keys/c", stateDir: "/keys", Masters: []string{"a:9400"},
		Zone: "z", MemoryLimit: 64 << 20, Show: daemon.Showing{ReadOnly: true}, Verbose: true}
	if got, err := decodeSettings(strings.NewReader(note)); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("a successor reads %+v, %v", got, err)
	}

	first := want
	first.identityDir, first.dataDir, first.Masters = "", "/unused\xff", nil
	first.Join, first.Replicas, first.Wait = "secret", 2, time.Minute
	sent, _ := first.encode()
	if got, err := decodeSettings(bytes.NewReader(sent)); err != nil || !reflect.DeepEqual(got, first) {
		t.Errorf("the first worker reads %+v, %v", got, err)
	}
	kept, err := first.forSuccessors(&membership.Membership{Dir: "/keys/c", Masters: want.Masters}).encode()
	if err != nil || string(kept) != note {
		t.Errorf("the holder keeps %s, %v", kept, err)
	}
}
