package status

import (
	"testing"

	"lcfs/pkg/lcfs"
)

func TestHeadline(t *testing.T) {
	reason := func(health string, server lcfs.ServerID, what string) Reason {
		return Reason{Health: health, Server: server, What: what}
	}
	dead := func(id lcfs.ServerID) Reason { return reason(Degraded, id, string(id)+" is dead") }
	few, hint := reason(AtRisk, "", "1 chunk with only one replica"), reason(Healthy, "m1", "m1 is the only master")
	for want, reasons := range map[string][]Reason{
		"":                                 {hint},
		"m1 on a is dead":                  {dead("m1"), dead("c1")},
		"c2 is dead":                       {dead("c2")}, // an older server does not name its machine
		"c1 runs on b (x)":                 {reason(Degraded, "c1", "c1 runs on b (x)")},
		"c1 on b has a twin":               {reason(Degraded, "c1", "c1 on b has a twin")},
		"disk /srv/c1 of c1 on b has died": {reason(Degraded, "c1", "disk /srv/c1 of c1 has died")},
		"machine b is down, so c1 is dead": {reason(Degraded, "c1", "machine b is down, so c1 is dead")},
		"1 chunk with only one replica":    {few, hint},

		"1 chunk with only one replica; c1 on b is dead; c2 is dead": {few, dead("c1"), dead("c2"), dead("c3")},
	} {
		c := Cluster{Health: reasons[0].Health, Reasons: reasons, Masters: []Master{{ID: "m1", Host: "a"}},
			Chunkservers: []Chunkserver{{ID: "c1", Host: "b"}, {ID: "c2"}}}
		if got := c.Headline(); got != want {
			t.Errorf("the headline is %q, want %q", got, want)
		}
	}
}
