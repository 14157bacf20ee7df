package destination

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"lcfs/internal/offsite"
)

func TestParseFrom(t *testing.T) {
	made := time.Date(2026, 12, 20, 18, 30, 20, 0, time.UTC)
	c := offsite.Copy{Name: "copies/7-a", Number: 7, Time: made}
	for from, want := range map[string]bool{"": true, "Latest": true, " 7\r": true, "8": false, "0": false,
		"Yesterday": true, "2d": false, "2026-12-20": true, "2026-12-20 18:30": true, "2026-12-20 18:29": false,
		"copies/7-a": true, "copies/7-b": false} {
		if fits, err := parseFrom(from, made.AddDate(0, 0, 1)); err != nil || fits(c) != want {
			t.Errorf("--from %q: %v, want %v", from, err, want)
		}
	}
	if _, err := parseFrom("soon", made); err == nil {
		t.Error("soon is a time")
	}
}

func TestWarnOfDoubts(t *testing.T) {
	for want, found := range map[string]offsite.Copy{"lacks 2 chunks": {MissingChunks: 2}, "intruder": {Deleted: true}} {
		var said strings.Builder
		c := Choice{cmd: &cobra.Command{}, Copy: found}
		c.cmd.SetErr(&said)
		if c.warnOfDoubts(); !strings.Contains(said.String(), want) {
			t.Errorf("the warning %q lacks %q", said.String(), want)
		}
	}
}
