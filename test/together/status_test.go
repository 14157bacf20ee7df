package together

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"lcfs/internal/status"
	"lcfs/test/cluster"
)

// noticeWithin is the time after which the status has to know that a server has ended.
const noticeWithin = 10 * time.Second

// readStatus returns the status. The test fails if that says HEALTHY while a server is missing.
func (r *rig) readStatus() (*status.Cluster, error) {
	asked, s := time.Now(), status.New()
	out, err := r.run("status", "--json") // the exit status is the health
	if json.Unmarshal(out, s) != nil {
		return nil, err
	}
	if s.Health != status.Healthy {
		return s, nil
	}
	if r.away != "" && asked.Sub(r.awaySince) > noticeWithin && !r.stalledSince(r.awaySince) {
		r.Fatalf("the status says HEALTHY, but %s has ended %v ago:\n%s", r.away, asked.Sub(r.awaySince), out)
	}
	if countVoters(s) == 2 || s.Chunks.UnderReplicated > s.Chunks.Raised+countOutdatedWishes(s) {
		r.Fatalf("the status says HEALTHY, but it lacks a master or a copy:\n%s", out)
	}
	return s, nil
}

// countOutdatedWishes counts the chunks that lack a copy only by a rule that was lowered since.
// They have as many copies as any present rule asks for.
func countOutdatedWishes(s *status.Cluster) (n uint64) {
	most := s.Chunks.Wanted
	for _, p := range s.Projects {
		most = max(most, p.Replicas)
	}
	for _, v := range s.Volumes {
		most = max(most, v.Replicas)
	}
	for _, g := range s.Chunks.Groups {
		for copies := most; copies < g.Wanted; copies++ {
			n += g.ByReplicas[copies]
		}
	}
	return n
}

func countVoters(s *status.Cluster) (n int) {
	for _, m := range s.Masters {
		if m.Votes && m.Alive {
			n++
		}
	}
	return n
}

// awaitStatus waits for a status from a leader that is good, and returns it.
func (r *rig) awaitStatus(what string, good func(*status.Cluster) bool) (s *status.Cluster) {
	cluster.Wait(r, "the status to show "+what, func() (err error) {
		r.stopIfFailed()
		if s, err = r.readStatus(); err == nil && (s.Leaderless != nil || !good(s)) {
			err = fmt.Errorf("it is %+v", *s)
		}
		return err
	})
	return s
}

func (r *rig) awaitLeader() *status.Cluster {
	return r.awaitStatus("a leader", func(*status.Cluster) bool { return true })
}

// awaitVoters waits until the cluster can lose a master.
func (r *rig) awaitVoters() {
	r.awaitStatus("all masters with votes", func(s *status.Cluster) bool { return countVoters(s) == masters })
}

// awaitSpare waits until all chunkservers work, and the cluster can lose any one of them.
func (r *rig) awaitSpare() {
	r.awaitStatus("a server to spare", func(s *status.Cluster) bool {
		alive := 0
		for _, c := range s.Chunkservers {
			if c.State == status.Alive {
				alive++
			}
		}
		few := s.Chunks.ByReplicas[:min(2, len(s.Chunks.ByReplicas))]
		return alive == len(r.listServers("chunkserver")) && !s.Chunks.Unknown &&
			!slices.ContainsFunc(few, func(chunks uint64) bool { return chunks > 0 })
	})
}

// checkHealth waits for HEALTHY, and at once counts the copies of these files. The programs have to
// be settled.
func (r *rig) checkHealth(paths []string) {
	r.closeChunks() // an open chunk gets further replicas only after a minute
	r.awaitStatus("HEALTHY", func(s *status.Cluster) bool { return s.Health == status.Healthy && s.Chunks.Raised == 0 })
	m, began := r.now(), time.Now()
	for _, path := range paths {
		chunk, copies, err := r.findThinnest(filepath.Join(r.Mounts[0], path), 0, len(m.files[path].content))
		r.Must(err)
		if want := m.wanted(areaOf(path)); copies < want && !r.stalledSince(began) {
			r.Fatalf("the status has said HEALTHY, but %s has %d of %d copies: %+v", path, copies, want, chunk)
		}
	}
}

// closeChunks makes the mounts close the chunks in which they have written files.
func (r *rig) closeChunks() {
	for _, mount := range r.listAllMounts() {
		r.verify(mount)
	}
}

// verify allows the exit status 3, as the other mount may have a chunk open.
func (r *rig) verify(path string) {
	if _, err := r.run("verify", path); err != nil && exitStatus(err) != 3 {
		r.Fatal(err)
	}
}

// quoted finds the commands in a remedy.
var quoted = regexp.MustCompile(`'lcfs ([^']+)'`)

// advice has the commands that the status may advise, and how the administrator runs each of them
// and keeps the model up to date. arg is the group of the pattern. The test runs no other command,
// as that might change its machine.
var advice = []struct {
	pattern string
	follow  func(r *rig, arg string)
}{
	{`set replicas=(\d)`, func(r *rig, n string) { r.setReplicas(int(n[0] - '0')) }},
	{`set two-masters=accept`, func(r *rig, _ string) { r.acceptTwoMasters() }},
	{`set (balance=gentle|balance=fast|protect=0)`, func(r *rig, setting string) { r.lcfs("set", setting) }},
	{`project set PATH --replicas (\d)`, func(r *rig, n string) { r.limitProjects(int(n[0] - '0')) }},
	{`project set PATH --replicas default`, func(r *rig, _ string) { r.limitProjects(0) }},
	{`drain (\S+)`, func(r *rig, name string) { r.takeOutDead(name, "drain") }},
	{`server remove (\S+)`, func(r *rig, name string) { r.takeOutDead(name, "server", "remove") }},
	// Outside machine_test.go, all servers share one machine. test/package follows this advice.
	{`cluster remove (\S+)`, func(r *rig, name string) { r.Fatalf("the status calls machine %s down", name) }},
	{`(snapshot delete --all-of \S+)`, func(r *rig, command string) { r.lcfs(strings.Fields(command)...) }},
	{`snapshot delete (.+)`, (*rig).deleteDamaged},
	{`snapshot schedule recent=0; .+`, func(r *rig, _ string) { r.purgeRecent() }},
	{`(snapshot schedule .+)`, func(r *rig, command string) { r.lcfs(strings.Fields(command)...) }},
	{`key rotate`, func(r *rig, _ string) { r.lcfs("key", "rotate", "--mount", r.Mounts[0]) }},
	{`key publish --volume \S+`, func(r *rig, _ string) { r.awaitPublishedKeyring() }},
	{`verify MOUNTPOINT`, func(r *rig, _ string) { r.verify(r.Mounts[0]) }},
	{`volume set (\S+) --snapshot-limit SIZE`, func(r *rig, v string) { r.lcfs("volume", "set", v, "--snapshot-limit=none") }},
	{`backup FILE`, func(r *rig, _ string) { r.lcfs("backup", r.backupFile()); r.backup = nil }},
	{`offsite fetch DEST`, func(r *rig, _ string) { r.fetchAsAdvised() }},
	{`project list`, func(r *rig, _ string) { r.lcfs("project", "list", r.Mounts[0]) }},
	{`scrub`, func(r *rig, _ string) { r.scrub() }},
	{`notify (test|off)`, func(*rig, string) {}},      // for another machine: see callForHelp
	{`offsite (add DEST|run)`, func(*rig, string) {}}, // only a reminder: the actions on offsite copies come in turn
	{`offsite list DEST`, func(r *rig, _ string) { r.lcfs("offsite", "list", r.destination()) }},
	{`offsite run DEST`, func(r *rig, _ string) { r.lcfs(r.offsiteRun()...) }},
	{`offsite run (--accept-losses|--check-all) DEST`, func(r *rig, o string) { r.lcfs(append(r.offsiteRun(), o)...) }},
	{`volume set (\S+) --resume`, func(r *rig, name string) { r.lcfs("volume", "set", name, "--resume") }},
	{`status`, func(*rig, string) {}},
	{`cluster join`, func(*rig, string) {}}, // for another machine: see addServers
}

// followAdvice runs each command that the status advises once, and reads the status again after
// each.
func (r *rig) followAdvice() {
	followed := map[string]bool{}
	for {
		reason, command := findAdvice(r.awaitLeader(), followed)
		if command == "" {
			return
		}
		r.note("  the status says: %s; %s", reason.What, reason.Remedy)
		r.follow(command)
		followed[command] = true
	}
}

// findAdvice returns the first command that is not followed yet, or "".
func findAdvice(s *status.Cluster, followed map[string]bool) (status.Reason, string) {
	for _, reason := range s.Reasons {
		for _, match := range quoted.FindAllStringSubmatch(reason.Remedy, -1) {
			if !followed[match[1]] {
				return reason, match[1]
			}
		}
	}
	return status.Reason{}, ""
}

func (r *rig) follow(command string) {
	for _, a := range advice {
		if match := regexp.MustCompile("^" + a.pattern + "$").FindStringSubmatch(command); match != nil {
			a.follow(r, match[len(match)-1])
			return
		}
	}
	r.Fatalf("the status advises 'lcfs %s', which the table advice lacks", command)
}

// awaitPublishedKeyring waits for the mounts' next heartbeats. The restore of the masters has
// published the keyring already.
func (r *rig) awaitPublishedKeyring() {
	r.awaitStatus("the mounts to accept the keyring", func(s *status.Cluster) bool {
		return !slices.ContainsFunc(s.Reasons, func(reason status.Reason) bool {
			return strings.Contains(reason.Remedy, "key publish")
		})
	})
}

// acceptTwoMasters takes the setting back at once, so that two masters are never HEALTHY.
func (r *rig) acceptTwoMasters() {
	r.lcfs("set", "two-masters=accept")
	r.lcfs("set", "two-masters=warn")
}

func (r *rig) limitProjects(replicas int) {
	for _, v := range r.volumes {
		for _, area := range areas[1:] {
			if p := v.now().projects[area]; p.replicas > replicas {
				p.replicas = replicas
				v.setProject(area, p)
			}
		}
	}
}

// takeOutDead spares a server that runs: a busy machine may make it seem dead.
func (r *rig) takeOutDead(name string, command ...string) {
	if !r.Running(name) {
		r.takeOut(name, command...)
	}
}

// deleteDamaged deletes snapshots that the status calls damaged. A restore may bring back such
// snapshots, but the model has none of them.
func (r *rig) deleteDamaged(names string) {
	for name := range strings.FieldsSeq(names) {
		if r.hasSnapshot(name) {
			r.Fatalf("the status calls snapshot %s damaged", name)
		}
	}
	r.lcfs(append([]string{"snapshot", "delete"}, strings.Fields(names)...)...)
}
