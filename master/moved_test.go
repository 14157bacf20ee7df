package master

import (
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/internal/status"
	"lcfs/pkg/lcfs"
	"lcfs/test/harness"
)

// stoppedMasters returns the settings of three masters that do not run.
func stoppedMasters(t *testing.T) []Config {
	_, configs, stops, _ := threeMasters(t)
	time.Sleep(time.Second) // all have the last entry
	for _, stop := range stops {
		stop()
	}
	return configs
}

func startTogether(t *testing.T, configs ...Config) (all []*Master) {
	var waits []func() *Master
	for _, c := range configs {
		waits = append(waits, launch(t, c))
	}
	for _, wait := range waits {
		all = append(all, wait())
	}
	return all
}

// awaitAddresses waits until all masters follow, and all states have their present addresses.
func awaitAddresses(t *testing.T, all []*Master) {
	t.Helper()
	writeMarker(t, "moved", all...)
	for _, m := range all {
		harness.Await(t, m.String()+" to know all addresses", func() bool {
			return hasMarker(m, "moved") && !slices.ContainsFunc(all, func(other *Master) bool {
				row, _ := m.self.Server(other.self.ID)
				return row.Addr != other.Addr()
			})
		})
	}
}

func TestMastersMove(t *testing.T) {
	t.Parallel()
	for name, move := range map[string]func(t *testing.T, c []Config){
		"all swap": func(_ *testing.T, c []Config) {
			c[0].Listen, c[1].Listen, c[2].Listen = c[1].Listen, c[2].Listen, c[0].Listen
		},
		"two move": func(t *testing.T, c []Config) { c[1].Listen, c[2].Listen = freeAddress(t), freeAddress(t) },
		"all move, and one is told": func(t *testing.T, c []Config) {
			c[0].Listen, c[1].Listen, c[2].Listen = freeAddress(t), freeAddress(t), freeAddress(t)
			c[2].Masters = []string{c[0].Listen, c[1].Listen}
		},
	} {
		runCase(t, name, func(t *testing.T) {
			configs := stoppedMasters(t)
			move(t, configs)
			awaitAddresses(t, startTogether(t, configs...))
		})
	}
}

// TestLeaderFindsLateMaster: the third master knows no present address, and the others have a
// leader.
func TestLeaderFindsLateMaster(t *testing.T) { inVirtualTime(t, testLeaderFindsLateMaster) }

func testLeaderFindsLateMaster(t *testing.T) {
	c := stoppedMasters(t)
	c[0].Listen, c[1].Listen, c[2].Listen = freeAddress(t), freeAddress(t), freeAddress(t)
	c[0].Masters = []string{c[1].Listen, c[2].Listen}
	all := startTogether(t, c[:2]...)
	time.Sleep(time.Minute)
	awaitAddresses(t, append(all, startTogether(t, c[2])...))
}

// TestNewMasterAtOldAddress: no answer of the new master counts for the lost one.
func TestNewMasterAtOldAddress(t *testing.T) { inVirtualTime(t, testNewMasterAtOldAddress) }

func testNewMasterAtOldAddress(t *testing.T) {
	first, configs, stops, _ := threeMasters(t)
	stops[2]()
	c := testConfig(t)
	c.ID, c.Listen = "master-4", configs[2].Listen
	token, err := first.CreateToken(lcfs.RoleMaster, time.Minute)
	if err == nil {
		err = Join(t.Context(), c, token)
	}
	if err != nil {
		t.Fatal(err)
	}
	start(t, c)
	time.Sleep(time.Minute)
	s := first.leading.Load().reporter.Status()
	if lost := s.Masters[2]; lost.Alive || lost.Stalled || !s.Masters[3].Alive {
		t.Errorf("the masters are %+v", s.Masters)
	}
	if !slices.ContainsFunc(s.Reasons, func(r status.Reason) bool { return strings.Contains(r.What, "master-3 is dead") }) {
		t.Errorf("the reasons are %+v", s.Reasons)
	}
	if r, err := first.self.Ask(t.Context(), "master-3"); err == nil {
		t.Errorf("the lost master answers %v", r)
	}
}
