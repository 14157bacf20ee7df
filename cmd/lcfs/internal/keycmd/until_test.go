package keycmd

import (
	"strings"
	"testing"
	"time"
)

func TestParseExpiry(t *testing.T) {
	now := time.Date(2027, 3, 1, 12, 0, 0, 0, time.FixedZone("", 3600))
	for text, want := range map[string]string{
		"2027-03-01": "2027-03-01T22:59:59Z", " 2027-03-02 08:30\r\n": "2027-03-02T07:30:00Z",
		"2027-03-02t08:30:00z": "2027-03-02T08:30:00Z", "2027-03-02 08:30 -0100": "2027-03-02T09:30:00Z",
		"2 Weeks": "2027-03-15T11:00:00Z", "Never": "0001-01-01", "2027-02-28": "future", "0": "future",
		"-1h": "future", "0001-01-01T00:00:00Z": "future", "2207-03-01": "100 years", "": "YYYY", "30": "YYYY",
		"2028-02-30": "YYYY", "1/3/2028": "YYYY",
	} {
		at, err := parseExpiry(text, now)
		got := at.UTC().Format(time.RFC3339)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}
