package report

import (
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/pkg/units"
)

func TestReminderOfOffsiteCopy(t *testing.T) {
	const day = 24 * 3600
	now, old := time.Now(), time.Now().Add(-8*units.Day)
	for _, c := range []struct {
		offsite []status.Offsite
		want    string
	}{
		{nil, "no backup outside the cluster: make offsite copies with 'lcfs offsite add DEST'"},
		{[]status.Offsite{{EverySeconds: day}}, "no backup outside the cluster: make the first offsite copy"},
		{[]status.Offsite{{LastCopy: old}}, "the newest offsite copy is 8d old"},
		{[]status.Offsite{{LastCopy: old}, {LastCopy: now}, {}}, ""},
		{[]status.Offsite{{LastCopy: old, EverySeconds: 30 * day}}, ""},
		{[]status.Offsite{{EverySeconds: day, Overdue: true}}, ""}, // that has a reason of its own
	} {
		d, got := newDiagnosis(3), ""
		d.Contents, d.Offsite = &status.Contents{}, c.offsite
		for _, r := range d.remindOfOffsiteCopy() {
			if got = r.What + ": " + r.Remedy; r.Health != status.Healthy {
				t.Errorf("the reminder makes the cluster %s", r.Health)
			}
		}
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v gives %q, want %q", c.offsite, got, c.want)
		}
	}
}
