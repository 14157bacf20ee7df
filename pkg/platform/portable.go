//go:build !linux || portable

package platform

import (
	"errors"
	"os"
	"runtime"
	"strings"
	"time"
)

// Native reports whether this build has all of lcfs, with the system calls of Linux.
const Native = false

// System names the system whose rules for file names hold. With the tag, Linux plays macOS.
var System = strings.Replace(runtime.GOOS, "linux", "darwin", 1)

var (
	start = time.Now()
	clock = sleepClock{read: func() (monotonic, wall time.Duration) {
		now := time.Now()
		return now.Sub(start), time.Duration(now.UnixNano())
	}}
)

// BootTime goes on while the machine sleeps. Its readings hold only within one process.
func BootTime() time.Duration { return clock.now() }

// The callers of these functions work without their effect; linux.go describes them.

func SleepThread(d time.Duration)                { time.Sleep(d) }
func ReadUmask() uint32                          { return 0o022 }
func StopThread()                                {}
func LimitUnacknowledged(uintptr, time.Duration) {}
func ReadTCPState(uintptr) TCPState              { return TCPState{} }
func PollReadable(uintptr, time.Duration) bool   { return false }
func EncodeRights(uintptr) []byte                { return nil }
func ParseRights([]byte) []int                   { return nil }
func Prefetch(uintptr, int64, int64)             {}
func Evict(uintptr, int64, int64)                {}
func SyncData(f *os.File) error                  { return f.Sync() }
func CanLink(*os.File) bool                      { return false }
func Unmap([]byte)                               {}
func ReleasePages([]byte)                        {}
func DiscardInput(*os.File)                      {}

// The callers of these functions have another way, or run only on Linux.

func SendHead(uintptr, []byte) (int, error)               { return 0, errors.ErrUnsupported }
func SendFile(uintptr, uintptr, *int64, int) (int, error) { return 0, errors.ErrUnsupported }
func ReadCached(uintptr, []byte, int64) (int, error)      { return -1, errors.ErrUnsupported }
func CreateUnnamed(string) (*os.File, error)              { return nil, errors.ErrUnsupported }
func LinkUnnamed(*os.File, string) error                  { return errors.ErrUnsupported }
func CreateMemoryFile() (*os.File, error)                 { return nil, errors.ErrUnsupported }
func MapShared(*os.File, int64, int) ([]byte, error)      { return nil, errors.ErrUnsupported }
