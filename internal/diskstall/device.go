package diskstall

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// machineIdle is the number of requests in a step up to which all devices together count as idle.
// One busy disk completes more.
const machineIdle = 20

// Device is the block device of a filesystem. The zero value stands for all devices of the machine.
type Device struct {
	number string                 // "MAJOR MINOR"
	read   func() ([]byte, error) // nil: /proc/diskstats
}

// FindDevice returns the device of a directory, or the zero Device.
func FindDevice(dir string) Device {
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil {
		return Device{}
	}
	number := uint64(st.Dev) // its type differs between systems
	return Device{number: fmt.Sprint(unix.Major(number), unix.Minor(number))}
}

// countRequests returns how many requests the device has completed, and by how many that count may
// rise in a step in which the disk does nothing.
func (d Device) countRequests() (done, idle uint64) {
	if d.read == nil {
		d.read = func() ([]byte, error) { return os.ReadFile("/proc/diskstats") }
	}
	text, _ := d.read() // the count then stands still
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		var own uint64
		for _, i := range []int{3, 7, 14} { // reads, writes, discards
			if i < len(fields) {
				n, _ := strconv.ParseUint(fields[i], 10, 64) // 0 if it is no number
				own += n
			}
		}
		if len(fields) > 2 && fields[0]+" "+fields[1] == d.number {
			return own, 0
		}
		done += own
	}
	return done, machineIdle
}
