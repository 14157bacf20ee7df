package ruleflags

import "testing"

func TestProjectLimits(t *testing.T) {
	const refused = -1
	check := func(parse func(string) (int64, error), cases map[string]int64) {
		t.Helper()
		for text, want := range cases {
			if got, err := parse(text); (err != nil) != (want == refused) || err == nil && got != want {
				t.Errorf("%q gives %d, %v; want %d", text, got, err, want)
			}
		}
	}
	check(parseQuota, map[string]int64{"2T": 2 << 40, "2TiB": 2 << 40, "2Ti": 2 << 40, " 2 t ": 2 << 40, "2TB": 2e12,
		"1.5G": 3 << 29, ".5k": 512, "4.35MB": 4_350_000, "100": 100, "100B": 100, "None": 0, "1024P": 1 << 60,
		"1025P": refused, "99999999999999999999T": refused, "0": refused, "0.1": refused, "-1G": refused, "": refused,
		"T": refused, "2iB": refused, "1,5G": refused, "1e3": refused, "2X": refused})
	check(parseFiles, map[string]int64{"1M": 1e6, "1.5k": 1500, "7": 7, "none": 0, "1MB": refused, "1Mi": refused,
		"0": refused, "1.5": refused})
}
