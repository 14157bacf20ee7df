package filecmd

import (
	"strings"
	"testing"

	"lcfs/internal/top"
)

func TestPrintLocks(t *testing.T) {
	var b strings.Builder
	printLocks(&b, &top.FileLocks{More: true, Locks: []top.FileLock{
		{State: top.Held, Kind: "fcntl", Place: "a:/\x1b", PID: 7, Offset: 10, Length: 5, Silent: true},
		{State: top.Waiting, Kind: "fcntl", Place: "b:/m", Exclusive: true, Offset: 12},
		{State: top.Leased, Kind: "flock", Place: "c:/m"}}})
	const want = `Process 7 on a:/\x1b (which is silent) holds a shared lock (fcntl) on bytes 10 to 14.
A process that the mount cannot see on b:/m waits for an exclusive lock (fcntl) on all bytes from 12 on.
The mount c:/m has the lock lease (flock), so only its programs may hold locks.
The file has further locks or waiting processes.
`
	if b.String() != want {
		t.Errorf("got\n%swant\n%s", &b, want)
	}
}
