package status

import (
	"fmt"
	"testing"

	"lcfs/pkg/version"
)

func TestPlanUpgrade(t *testing.T) {
	const old, early, late = version.Unreported, "0.4+git20270101.000000.ff", "0.4+git20270202.000000.00"
	const (
		leader   = "{a [m1] systemctl restart lcfs-master}"
		follower = "{b [m2] systemctl restart lcfs-master}"
		chunks   = "{b [c1] systemctl restart lcfs-chunkserver}"
		mounts   = "{laptop [/x /y] lcfs mount --replace --all}"
	)
	for _, c := range []struct {
		name, leader, follower, chunks, mounts, dead string
		here                                         Installation
		want                                         string
	}{
		{"all alike", late, late, late, late, old, Installation{"a", late, ""}, ""},
		{"unknown", late, "", "", "", "", Installation{}, ""},
		{"from 0.3", late, old, old, late, old, Installation{}, "m1 on a[" + chunks + " " + follower + "]"},
		{"two builds", early, late, late, late, old, Installation{}, "c1 on b[" + leader + "]"},
		{"a build without git", early, late, "0.4", late, old, Installation{}, "m2 on b[" + leader + "]"},
		{"another stamp", early, late, "mine", late, old, Installation{}, "m2 on b[" + leader + "]"},
		{"just installed", early, early, early, early, old, Installation{"b", late, ""},
			"this command[" + chunks + " " + mounts + " " + follower + " " + leader + "]"},
		{"an older command", late, late, late, early, old, Installation{"b", early, ""}, "c1 on b[" + mounts + "]"},
		{"a newer laptop", early, early, early, late, old, Installation{"laptop", late, ""}, ""},
		{"just installed on a laptop", early, early, early, early, old, Installation{"laptop", late, ""},
			"this command[" + mounts + "]"},
		{"mounts and the dead set no goal", late, late, late, "99.0", "99.0", Installation{}, ""},
		{"servers in a mount", early, early, early, early, old, Installation{"h", late, "replace"},
			"this command[{h [c1 /x /y m2 m1] replace}]"},
	} {
		s := Cluster{
			Masters: []Master{{ID: "m1", Host: "a", Alive: true, Leader: true, Build: Build{Version: c.leader}},
				{ID: "m2", Host: "b", Alive: true, Build: Build{Version: c.follower}}, {Build: Build{Version: c.dead}}},
			Chunkservers: []Chunkserver{{ID: "c1", Host: "b", State: Alive, Build: Build{Version: c.chunks}},
				{State: Dead, Build: Build{Version: c.dead}}},
			Mounts: []Mount{{MountPoint: "/x", Host: "laptop", State: "live", Build: Build{Version: c.mounts}},
				{MountPoint: "/y", Host: "laptop", State: "live", Build: Build{Version: c.mounts}},
				{State: "lost", Build: Build{Version: c.dead}}},
		}
		got := ""
		if s.PlanUpgrade(c.here); s.Upgrade != nil {
			got = fmt.Sprint(s.Upgrade.Source, s.Upgrade.Restarts)
		}
		if got != c.want {
			t.Errorf("%s: the plan is %q, want %q", c.name, got, c.want)
		}
	}
}

// TestUpgradeWithoutHostNames: two machines without a name are not the same, so a newer command on
// one restarts no server on the other.
func TestUpgradeWithoutHostNames(t *testing.T) {
	s := Cluster{Masters: []Master{{ID: "m1", Alive: true, Leader: true, Build: Build{Version: "0.4"}}}}
	if s.PlanUpgrade(Installation{Version: "0.5"}); s.Upgrade != nil {
		t.Errorf("the plan is %+v", s.Upgrade)
	}
}
