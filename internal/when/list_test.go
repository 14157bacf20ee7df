package when

import (
	"slices"
	"testing"
)

func TestListKeepsKinds(t *testing.T) {
	all := listSnapshots(t, " two  spaces ", "21 14:00:01", "recent", "21 14:07:00", "1 - x", "21 14:10:00")
	all[1].Recent, all[2].Expires = true, now
	got, err := ParseList(FormatList(all))
	isSame := slices.EqualFunc(got, all, func(a, b Snapshot) bool {
		hasSameTimes := a.Taken.Equal(b.Taken) && a.Expires.Equal(b.Expires)
		return hasSameTimes && a.Name == b.Name && a.Recent == b.Recent
	})
	if err != nil || !isSame {
		t.Errorf("got %v, %v; want %v", got, err, all)
	}
	for _, wrong := range []string{"1 -/", "x - a/"} {
		if _, err := ParseList([]byte(wrong)); err == nil {
			t.Errorf("%q is accepted", wrong)
		}
	}
}
