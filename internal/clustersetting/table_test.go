package clustersetting

import (
	"slices"
	"strings"
	"testing"
)

// TestTable checks that each setting takes the values that its row suggests.
func TestTable(t *testing.T) {
	for _, s := range All {
		if Find(s.Name) != s || s.Meaning == "" || s.Usual == "" {
			t.Errorf("%s has a second row, no meaning or no usual value", s.Name)
		}
		for _, text := range slices.Concat(strings.Fields(s.Usual), s.Words) {
			if _, err := s.Parse(text); err != nil {
				t.Error(err)
			}
		}
	}
}

func TestParse(t *testing.T) {
	const wantAge = ": want a time from 0 to 365d, such as 30m, 24h or 7d"
	for _, c := range []struct{ name, text, want string }{
		{"replicas", " 03", "3"}, {"replicas", "256", `replicas cannot be "256": want a number`},
		{"erase-after", "400d", "9600h0m0s"}, {"erase-after", "off", `erase-after cannot be "off": want a time such as 20s`},
		{"balance", " FAST ", "fast"}, {"balance", "yes", "balance=yes: want gentle, fast, off"},
		{"protect", "no", "0s"}, {"protect", "on", `protect cannot be "on"` + wantAge},
		{"backup-every", "off", `backup-every cannot be "off"` + wantAge}, {"backup-hold", "1.0004s", "1s"},
	} {
		got, err := Find(c.name).Parse(c.text)
		if err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%s=%s gives %q, want %q", c.name, c.text, got, c.want)
		}
	}
}

func TestRisks(t *testing.T) {
	for _, c := range []struct{ name, old, next, want string }{
		{"replicas", "2", "1", "one failed disk"}, {"replicas", "3", " 2", "only 1 chunkserver."},
		{"replicas", "2", "2", ""}, {"replicas", "2", "0", ""}, {"min-replicas", "2", "1", "only 1 replica."},
		{"backup-every", "1h0m0s", "0", "no backups"}, {"backup-every", "0s", "0", ""},
		{"backup-every", "1h0m0s", "1m", ""}, {"backup-every", "1h0m0s", "soon", ""},
		{"backup-hold", "168h0m0s", "6d", "may erase"}, {"backup-hold", "168h0m0s", "7d", ""},
		{"protect", "1h0m0s", "off", "at once"}, {"protect", "1h0m0s", "on", ""}, {"protect", "1h0m0s", "-1h", ""},
		{"two-masters", "warn", "Accept", "HEALTHY"}, {"two-masters", "accept", "accept", ""},
		{"two-masters", "warn", "warn", ""},
	} {
		if got := Find(c.name).Risk(c.old, c.next); !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%s from %s to %s: the risk is %q, want %q", c.name, c.old, c.next, got, c.want)
		}
	}
}
