package sites

import (
	"os"
	"strings"
	"time"

	"lcfs/test/harness"
)

// quietTime lets the old masters hold an election and confirm a write, if they still can.
const quietTime = 5 * time.Second

// bringOfficeBack starts the office with its old disks and a working line. The desk, and perhaps
// the laptop, call the old masters from before their start. These callers cannot reach the
// successor, so only an old master could confirm their writes.
func (f *fire) bringOfficeBack(withLaptop bool) {
	t, office := f.t, []*machine{f.a1, f.a2}
	callers := []*machine{f.desk}
	f.desk.boot()
	f.laptopToOffice.Mend()
	if withLaptop {
		f.sendLaptopToOffice()
		callers = append(callers, f.laptop)
	}
	f.officeToHome.Mend()
	f.startCaller(f.desk)
	stored := map[*machine][]os.DirEntry{}
	for _, m := range office {
		var err error
		stored[m], err = os.ReadDir(m.path("master"))
		must(t, err)
		m.boot()
		m.startMaster()
		m.startChunkserver()
	}
	f.awaitStopOfOldMasters()
	time.Sleep(quietTime)
	for _, m := range callers {
		if writes := listRecords(m.processes[probeName(m)]); len(writes) > 0 {
			f.wronglyConfirmed += len(writes)
			t.Errorf("the old masters have confirmed writes of the %s: %+v", m.name, writes)
		}
	}
	for _, m := range office {
		f.checkReplacedMaster(m, stored[m])
	}
	f.checkSuccessor(callers)
}

func probeName(m *machine) string { return "probe-of-" + m.name }

// startCaller starts a mount with the addresses of all three masters, as from /etc/fstab, and a
// program that writes as soon as the mount is there.
func (f *fire) startCaller(m *machine) {
	m.startMount("--wait", "10m", "--master", f.a1.address(0)+","+f.a2.address(0)+","+f.b.address(0))
	m.startJob(job{Name: probeName(m), Count: 3, Size: small, AwaitsMount: true})
}

// sendLaptopToOffice needs a new mount: a running one knows only the successor's address by now.
func (f *fire) sendLaptopToOffice() {
	f.laptop.processes["mount"].stop()
	f.laptopToHome.Cut()
	before := f.laptopToOffice.Counts()
	f.startCaller(f.laptop)
	harness.Await(f.t, "the laptop to call the office", func() bool {
		return f.laptopToOffice.Counts().Since(before).Up > 0
	})
}

func (f *fire) awaitStopOfOldMasters() {
	began := time.Now()
	for _, m := range []*machine{f.a1, f.a2} {
		harness.Await(f.t, "the master of "+m.name+" to stop", func() bool {
			return m.processes["master"].hasSaid("has stopped, as it was replaced")
		})
	}
	f.t.Logf("both old masters have stopped %v after their start", roundTime(time.Since(began)))
}

// checkReplacedMaster checks that a machine names the successor, and keeps its data.
func (f *fire) checkReplacedMaster(m *machine, stored []os.DirEntry) {
	if m.processes["master"].hasSaid(termBegins) {
		f.t.Errorf("the master of %s has led, although it could reach its successor", m.name)
	}
	successor := "master-3 at " + f.b.address(0)
	harness.Await(f.t, "the status of "+m.name+" to name "+successor, func() bool {
		cmd := m.admin("status")
		out, _ := cmd.Output() // the next line checks the exit status
		return cmd.ProcessState.ExitCode() == 3 && strings.Contains(string(out), "replaced by "+successor)
	})
	if mark, err := os.ReadFile(m.path("master/replaced")); !strings.Contains(string(mark), successor) {
		f.t.Errorf("the file 'replaced' of %s has %q, %v; want %s", m.name, mark, err, successor)
	}
	for _, e := range stored {
		if _, err := os.Stat(m.path("master/" + e.Name())); err != nil {
			f.t.Errorf("the old master has not kept its directory: %v", err)
		}
	}
}

// checkSuccessor lets both mounts reach the successor, which must have lost nothing.
func (f *fire) checkSuccessor(callers []*machine) {
	f.laptopToHome.Mend()
	f.deskToHome.Mend()
	for _, m := range callers {
		m.processes["mount"].awaitReady()
		m.processes[probeName(m)].awaitSuccess()
		f.kept = append(f.kept, listRecords(m.processes[probeName(m)])...)
	}
	for _, m := range []*machine{f.desk, f.laptop} {
		if missing := m.findMissing(f.kept); len(missing) > 0 {
			f.t.Errorf("after the return, the %s lacks %+v", m.name, missing)
		}
	}
	must(f.t, runCommand(f.laptop.lcfs("verify", f.laptop.path("mnt")), 0))
}
