package status

import (
	"encoding/json"
	"math"
	"slices"
	"strings"
	"testing"

	"lcfs/pkg/lcfs"
)

func TestPercent(t *testing.T) {
	for q, want := range map[Quota]float64{
		{Used: 5}: 0, {Used: 4, Limit: 5}: 80, {Used: 19 << 40, Limit: 20 << 40}: 95, {Used: 3, Limit: 2}: 150,
		{Used: lcfs.MaxQuota - 1, Limit: lcfs.MaxQuota}: 99, {Used: lcfs.MaxQuota - 1, Limit: lcfs.MaxQuota - 1}: 100,
	} {
		if got := q.Percent(); math.Floor(got) != want {
			t.Errorf("%+v is %v %%, want %v", q, got, want)
		}
	}
}

// TestProjectsFitReply: the longest list of projects leaves over a third of a message for the rest
// of the status. Commands of all releases accept 16 MiB.
func TestProjectsFitReply(t *testing.T) {
	most := Quota{Used: lcfs.MaxQuota, Limit: lcfs.MaxQuota}
	b, err := json.Marshal(slices.Repeat([]Project{{ID: 1, Outer: 1, Inode: math.MaxInt64, Bytes: most, Files: most,
		Label: strings.Repeat("<", lcfs.MaxProjectLabel)}}, lcfs.MaxProjects)) // JSON takes six bytes for each
	if err != nil || len(b) > 10<<20 {
		t.Errorf("%d bytes, %v", len(b), err)
	}
}
