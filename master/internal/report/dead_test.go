package report

import (
	"regexp"
	"strings"
	"testing"

	"lcfs/internal/status"
	"lcfs/master/internal/replicas"
	"lcfs/pkg/lcfs"
)

// newMachines returns the diagnosis of the machines a, b and c, each with a master and a
// chunkserver, that keep two replicas. The chunkserver on c is dead.
func newMachines() *diagnosis {
	d := newDiagnosis(2)
	for _, host := range []string{"a", "b", "c"} {
		id := lcfs.ServerID(host)
		d.Masters = append(d.Masters, status.Master{ID: "m" + id, Host: host, Alive: true, Votes: true})
		d.Chunkservers = append(d.Chunkservers, status.Chunkserver{ID: "c" + id, Host: host, State: status.Alive})
	}
	d.Chunkservers[2].State = status.Dead
	return d
}

// TestAdviceForDeadServer: the status advises a command only if the command can succeed.
func TestAdviceForDeadServer(t *testing.T) {
	t.Parallel()
	const drain, remove = "'lcfs drain cc'", "'lcfs server remove cc'"
	command := regexp.MustCompile(`'lcfs (drain|server|cluster) [^']*'`)
	for _, k := range []struct {
		name   string
		change func(*diagnosis)
		want   string
	}{
		{"enough servers stay", func(*diagnosis) {}, drain},
		{"too few stay", func(d *diagnosis) { d.Chunks.Wanted = 3 }, remove},
		{"too few stay for a project", func(d *diagnosis) {
			d.Chunks.Groups = []status.ChunkGroup{{Wanted: 3, ByReplicas: d.Chunks.ByReplicas}}
		}, remove},
		{"another is full", func(d *diagnosis) { d.Chunkservers[0].Full = true }, remove},
		{"another has no disk", func(d *diagnosis) { d.Chunkservers[0].Unfit = true }, remove},
		{"copies find no room", func(d *diagnosis) { d.backlog.Waits[replicas.Room] = 1 }, remove},
		{"copies will find no room", func(d *diagnosis) { d.Space, d.backlog.Bytes = &status.Space{Free: 1}, 2 }, remove},
		{"it may have the only copy", func(d *diagnosis) { d.Chunks.ByReplicas[0] = 1 }, ""},
		{"a drain is under way", func(d *diagnosis) { d.Chunkservers[2].Leaving = true }, ""},
		{"its machine is down", func(d *diagnosis) { d.Masters[2].Alive = false },
			"'lcfs cluster remove c' 'lcfs cluster remove c'"},
		{"two machines have its name", func(d *diagnosis) {
			d.Masters[2].Alive, d.Masters[2].Addr, d.Chunkservers[2].Addr = false, "10.0.0.3:9400", "10.0.0.4:9410"
		}, "'lcfs server remove mc' " + drain},
		{"its name is an option", func(d *diagnosis) {
			d.Masters[2].Alive, d.Masters[2].Host, d.Chunkservers[2].Host = false, "--force", "--force"
		}, "'lcfs server remove mc' " + drain},
		{"too few masters would run", func(d *diagnosis) {
			d.Masters[2].Alive, d.Masters[1].Alive, d.Masters[1].Unreachable = false, false, true
		}, drain},
	} {
		d := newMachines()
		k.change(d)
		_, reasons := d.judgeHealth()
		if got := strings.Join(command.FindAllString(joinReasons(reasons), -1), " "); got != k.want {
			t.Errorf("%s: want %s in\n%s", k.name, k.want, joinReasons(reasons))
		}
	}
}

// TestDeadMachine: the headline calls a machine down, and says that files work, only if that is so.
func TestDeadMachine(t *testing.T) {
	t.Parallel()
	const stops = "the cluster stops if another master fails"
	for want, change := range map[string]func(*diagnosis){
		"machine c is down, so mc is dead; files work, but " + stops: func(*diagnosis) {},
		"machine c is down, so mc is dead, and " + stops:             func(d *diagnosis) { d.Chunkservers[0].Full = true },
		"mc on c is dead; files work, but " + stops: func(d *diagnosis) {
			d.Mounts = []status.Mount{{Host: "c", State: "live"}}
		},
		"cc on c is dead":             func(d *diagnosis) { d.Masters[2].Alive = true },
		"cc on c is dead; files work": func(d *diagnosis) { d.Masters[2].Alive, d.Masters[2].Host = true, "d" },
	} {
		d := newMachines()
		d.Masters[2].Alive = false
		change(d)
		if d.Health, d.Reasons = d.judgeHealth(); d.Headline() != want {
			t.Errorf("the headline is %q, want %q", d.Headline(), want)
		}
	}
}
