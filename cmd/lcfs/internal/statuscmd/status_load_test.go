package statuscmd

import (
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
)

func TestStatusNamesBusiest(t *testing.T) {
	mount := func(host, volume string, r status.Rates) status.Mount {
		return status.Mount{Host: host, MountPoint: "/m", Volume: volume, Traffic: &status.Traffic{Rates: r}}
	}
	var s statusReport
	check := func(want string) {
		t.Helper()
		var b strings.Builder
		if s.printBusiest(&b); b.String() != want {
			t.Errorf("got\n%swant\n%s", &b, want)
		}
	}
	s.Volumes = []status.Volume{{Name: "hr", Mounts: 3}, {Name: "off", Mounts: 900, Suspended: time.Now()}}
	s.Mounts = []status.Mount{{Host: "old"}, mount("idle", "hr", status.Rates{OperationRate: 2})}
	check("")
	s.Volumes = append(s.Volumes, status.Volume{Name: "ci", Mounts: 400})
	s.Mounts = append(s.Mounts, mount("a", "", status.Rates{WriteRate: 2 << 20}),
		mount("fourth", "ci", status.Rates{OperationRate: 11}), mount("b", "ci", status.Rates{OperationRate: 20}),
		mount("c\x1b", "ci", status.Rates{OperationRate: 900}))
	check(`busy volume ci: 400 mounts
busy mount c\x1b:/m in volume ci: 900 operations/s
busy mount a:/m in the first volume: 2 MiB/s written
busy mount b:/m in volume ci: 20 operations/s
`)
}

func TestStatusNamesCausesOfWaits(t *testing.T) {
	slowed := func(host string, wait float64) status.Mount {
		return status.Mount{Host: host, MountPoint: "/m", Traffic: &status.Traffic{LeaseWait: wait},
			Rivals: []status.Rival{{Place: "x:/\x1b", Recalls: 2}, {Place: "y:/m", Recalls: 0.1}}}
	}
	var s statusReport
	s.Mounts = []status.Mount{{Host: "old"}, slowed("a", 0.1), slowed("b", 1.5)}
	s.Masters = []status.Master{{ID: "m1", BusyDisk: status.NewBusyDisk("", 60)}, {ID: "m2"}}
	s.Chunkservers = []status.Chunkserver{{ID: "c1", BusyDisk: status.NewBusyDisk("/idle", 49)},
		{ID: "c2", BusyDisk: status.NewBusyDisk("/slow", 4000)}}
	var b strings.Builder
	s.printSlowedMounts(&b)
	s.printBusyDisks(&b)
	const want = `slowed mount b:/m: programs wait 1500 ms/s for leases; it competes with x:/\x1b (2.0 recalls/s), y:/m (0.1 recalls/s)
slowed mount a:/m: programs wait 100 ms/s for leases; it competes with x:/\x1b (2.0 recalls/s), y:/m (0.1 recalls/s)
'lcfs top' on these machines names the programs and directories
busy disk /slow of chunkserver c2: writes wait for it 100 % of the time
busy disk of master m1: writes wait for it 60 % of the time
`
	if b.String() != want {
		t.Errorf("got\n%swant\n%s", &b, want)
	}
}
