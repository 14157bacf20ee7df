package status

import (
	"testing"
	"time"
)

func TestOffsiteSchedule(t *testing.T) {
	at := func(hours float64) time.Time { return time.Unix(1e9+int64(hours*3600), 0) }
	for name, c := range map[string]struct {
		Offsite
		now          float64
		due, overdue bool
	}{
		"new":                 {Offsite{}, 0, true, false},
		"never copied":        {Offsite{}, 49, true, true},
		"just added again":    {Offsite{LastCopy: at(-999)}, 1, true, false},
		"same period":         {Offsite{LastCopy: at(3)}, 23, false, false},
		"next period":         {Offsite{LastCopy: at(3)}, 24, true, false},
		"old":                 {Offsite{LastCopy: at(3)}, 52, true, true},
		"just failed":         {Offsite{LastRun: at(3), Error: "no"}, 3.5, false, false},
		"failed":              {Offsite{LastRun: at(3), Error: "no"}, 4, true, false},
		"incomplete":          {Offsite{LastRun: at(3), Error: "no", MissingChunks: 1}, 8, false, false},
		"clock was ahead":     {Offsite{LastCopy: at(999), LastRun: at(999), Error: "no"}, 50, true, true},
		"added in the future": {Offsite{LastCopy: at(-999)}, -998, false, false},
		"and then forgotten":  {Offsite{LastCopy: at(-999)}, -900, true, true},
	} {
		if c.IsDue(at(c.now)) || c.IsOverdue(at(c.now)) {
			t.Errorf("%s: due or overdue without a schedule", name)
		}
		c.EverySeconds, c.Since = 24*3600, at(0)
		if due, overdue := c.IsDue(at(c.now)), c.IsOverdue(at(c.now)); due != c.due || overdue != c.overdue {
			t.Errorf("%s: due %v, overdue %v", name, due, overdue)
		}
	}
}
