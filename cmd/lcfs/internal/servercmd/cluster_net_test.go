package servercmd

import (
	"strings"
	"testing"
	"time"

	"lcfs/pkg/wire"
	"lcfs/test/cluster"
)

func TestCheckClock(t *testing.T) {
	now := time.Now()
	for gap, want := range map[time.Duration]string{
		5 * time.Second: "", -5 * time.Second: "",
		3 * time.Hour: "3h behind that of master-1", -10 * time.Minute: "10m ahead of that of master-1",
	} {
		got := (&machinePlan{}).checkClock(now, &wire.PrecheckReply{Now: now.Add(gap).UnixNano(), Master: "master-1"})
		if (len(got) == 0) != (want == "") || !strings.Contains(strings.Join(got, ""), want) {
			t.Errorf("the master is %v ahead: %q", gap, got)
		}
	}
}

func TestCheckReach(t *testing.T) {
	closed := cluster.FreeAddress()
	got := (&machinePlan{}).checkOutgoing(t.Context(),
		&wire.PrecheckReply{Servers: []*wire.ServerPorts{{Id: "chunkserver-2", Addr: closed}}})
	if len(got) != 1 || !strings.Contains(got[0], "cannot connect to chunkserver-2 at "+closed+": open port") {
		t.Errorf("%q", got)
	}
}
