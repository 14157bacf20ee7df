//go:build windows

package platform

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"
)

// unix.go describes the names of this file.

// No open waits for a pipe on Windows.
const (
	OnlyDir   = 0
	PlainOpen = 0
)

const shareAll = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE

// farByte stands for a whole file. A lock on real bytes would keep readers out.
func farByte() *windows.Overlapped { return &windows.Overlapped{OffsetHigh: 1 << 30} }

func Lock(f Descriptor, mode LockMode) error {
	var flags uint32
	if mode&Shared == 0 {
		flags = windows.LOCKFILE_EXCLUSIVE_LOCK
	}
	if mode&NoWait != 0 {
		flags |= windows.LOCKFILE_FAIL_IMMEDIATELY
	}
	err := windows.LockFileEx(windows.Handle(f.Fd()), flags, 0, 1, 0, farByte())
	if err == windows.ERROR_LOCK_VIOLATION {
		return ErrLocked
	}
	return err
}

func Unlock(f Descriptor) error {
	return windows.UnlockFileEx(windows.Handle(f.Fd()), 0, 1, 0, farByte())
}

// OpenDirLock opens a file in dir, as Windows locks no directories.
func OpenDirLock(dir string) (*os.File, error) {
	return os.OpenFile(filepath.Join(dir, "lock"), os.O_RDWR|os.O_CREATE, 0o600)
}

func findUser() (*windows.SID, error) {
	user, err := windows.GetCurrentProcessToken().GetTokenUser()
	if err != nil {
		return nil, err
	}
	return user.User.Sid, nil
}

// createWithList calls create with an access list that admits only this user and the system. The
// list inherits nothing, and passes on to the files of a directory.
func createWithList(op, path string, create func(*uint16, *windows.SecurityAttributes) error) error {
	name, err := windows.UTF16PtrFromString(path)
	user, unknown := findUser()
	var list *windows.SECURITY_DESCRIPTOR
	if err = errors.Join(err, unknown); err == nil {
		list, err = windows.SecurityDescriptorFromString(
			"O:" + user.String() + "D:P(A;OICI;FA;;;" + user.String() + ")(A;OICI;FA;;;SY)")
	}
	if err == nil {
		err = create(name, &windows.SecurityAttributes{SecurityDescriptor: list,
			Length: uint32(unsafe.Sizeof(windows.SecurityAttributes{}))})
	}
	if err != nil {
		return &fs.PathError{Op: op, Path: path, Err: err}
	}
	return nil
}

func MkdirPrivate(dir string) error { return createWithList("mkdir", dir, windows.CreateDirectory) }

func CreatePrivate(path string) (f *os.File, err error) {
	err = createWithList("open", path, func(name *uint16, list *windows.SecurityAttributes) error {
		h, err := windows.CreateFile(name, windows.GENERIC_READ|windows.GENERIC_WRITE,
			shareAll, list, windows.CREATE_NEW, windows.FILE_ATTRIBUTE_NORMAL, 0)
		if err == nil {
			f = os.NewFile(uintptr(h), path)
		}
		return err
	})
	return f, err
}

// IsPrivate is false on a disk without access lists, such as one with FAT.
func IsPrivate(path string, _ fs.FileInfo) bool {
	const harmless = windows.READ_CONTROL | windows.SYNCHRONIZE | windows.FILE_READ_ATTRIBUTES | windows.FILE_READ_EA
	user, unknown := findUser()
	security, err := windows.GetNamedSecurityInfo(path, windows.SE_FILE_OBJECT, windows.DACL_SECURITY_INFORMATION)
	if err != nil || unknown != nil || security == nil {
		return false
	}
	list, _, err := security.DACL()
	if err != nil || list == nil { // a missing list admits everybody
		return false
	}
	for i := range uint32(list.AceCount) {
		var entry *windows.ACCESS_ALLOWED_ACE
		if windows.GetAce(list, i, &entry) != nil {
			return false
		}
		if entry.Header.AceType == windows.ACCESS_DENIED_ACE_TYPE || entry.Mask&^harmless == 0 {
			continue
		}
		who := (*windows.SID)(unsafe.Pointer(&entry.SidStart))
		if entry.Header.AceType != windows.ACCESS_ALLOWED_ACE_TYPE || !who.Equals(user) &&
			!who.IsWellKnown(windows.WinLocalSystemSid) && !who.IsWellKnown(windows.WinBuiltinAdministratorsSid) {
			return false
		}
	}
	return true
}

// AdvisePrivate names the user by number, as the shells have no variable in common.
func AdvisePrivate(path string) string {
	user, err := findUser()
	if err != nil {
		return "let only your own account open it"
	}
	return `run 'icacls "` + path + `" /reset', and then 'icacls "` + path + `" /inheritance:r /grant:r *` +
		user.String() + `:F'`
}

// CopyAccessList sets no list if both files have the same: the user may lack the right to set one.
// It avoids SetNamedSecurityInfo, which would add the entries of the directory.
func CopyAccessList(from, to string) error {
	const what = windows.DACL_SECURITY_INFORMATION
	old, err := windows.GetNamedSecurityInfo(from, windows.SE_FILE_OBJECT, what)
	if errors.Is(err, errors.ErrUnsupported) || err == windows.ERROR_INVALID_FUNCTION || err == nil && old == nil {
		return nil // the disk has no such lists
	} else if err != nil {
		return err
	}
	if is, _ := windows.GetNamedSecurityInfo(to, windows.SE_FILE_OBJECT, what); is != nil && is.String() == old.String() {
		return nil
	}
	name, err := windows.UTF16PtrFromString(to)
	if err != nil {
		return err
	}
	h, err := windows.CreateFile(name, windows.WRITE_DAC, shareAll, nil, windows.OPEN_EXISTING, 0, 0)
	if err != nil {
		return err
	}
	return errors.Join(windows.SetKernelObjectSecurity(h, what, old), windows.CloseHandle(h))
}

// ownCodes has the codes of Windows for values that package syscall only invents there.
var ownCodes = map[syscall.Errno][]error{
	syscall.ENOSPC:       {windows.ERROR_DISK_FULL, windows.ERROR_HANDLE_DISK_FULL},
	syscall.EDQUOT:       {windows.ERROR_DISK_QUOTA_EXCEEDED},
	syscall.EROFS:        {windows.ERROR_WRITE_PROTECT},
	syscall.EPIPE:        {windows.ERROR_BROKEN_PIPE, windows.ERROR_NO_DATA, windows.ERROR_PIPE_NOT_CONNECTED},
	syscall.ECONNREFUSED: {windows.WSAECONNREFUSED},
	syscall.EHOSTUNREACH: {windows.WSAEHOSTUNREACH},
	syscall.ENETUNREACH:  {windows.WSAENETUNREACH},
}

func IsErrno(err error, want syscall.Errno) bool {
	return errors.Is(err, want) || slices.ContainsFunc(ownCodes[want], func(own error) bool { return errors.Is(err, own) })
}

// WriteBack hands a file's bytes to the disk.
func WriteBack(f *os.File) error { return f.Sync() }

// WatchMappings reports that a store through a mapping may change no time of the file.
func WatchMappings(*os.File) bool { return false }

// ReadCtime knows nothing of a file in a cloud, which changes when a read fetches it.
func ReadCtime(f *os.File) int64 {
	var basic struct {
		created, accessed, written, changed int64
		attributes, _                       uint32
	}
	if windows.GetFileInformationByHandleEx(windows.Handle(f.Fd()), windows.FileBasicInfo, (*byte)(unsafe.Pointer(&basic)),
		uint32(unsafe.Sizeof(basic))) != nil || basic.attributes&windows.FILE_ATTRIBUTE_REPARSE_POINT != 0 {
		return 0
	}
	return basic.changed
}

func IsSystemJunction(e fs.DirEntry) bool {
	const all = windows.FILE_ATTRIBUTE_DIRECTORY | windows.FILE_ATTRIBUTE_REPARSE_POINT |
		windows.FILE_ATTRIBUTE_HIDDEN | windows.FILE_ATTRIBUTE_SYSTEM
	info, err := e.Info()
	if err != nil || e.IsDir() { // a folder of OneDrive is a reparse point, too
		return false
	}
	data, isKnown := info.Sys().(*syscall.Win32FileAttributeData)
	return isKnown && data.FileAttributes&all == all
}

func InodeOf(fs.FileInfo) uint64 { return 0 }

// RetryWhileOpen repeats a rename for up to two seconds, while Windows refuses it.
// A virus scanner or another lcfs may have the target open for a moment.
func RetryWhileOpen(rename func() error) error {
	for pause := time.Millisecond; ; pause *= 2 {
		err := rename()
		if pause > time.Second ||
			!errors.Is(err, windows.ERROR_ACCESS_DENIED) && !errors.Is(err, windows.ERROR_SHARING_VIOLATION) {
			return err
		}
		time.Sleep(pause)
	}
}

// SyncDir needs the right to write. Some filesystems cannot flush a directory, so it never fails.
func SyncDir(dir string) error {
	if d, err := os.OpenFile(dir, os.O_WRONLY|windows.O_FILE_FLAG_BACKUP_SEMANTICS, 0); err == nil {
		_ = d.Sync()
		d.Close()
	}
	return nil
}

// CheckWritable creates a file, as only that tests the access list and the disk.
func CheckWritable(dir string) error {
	f, err := os.CreateTemp(dir, "probe-*")
	if err == nil {
		f.Close()
		_ = os.Remove(f.Name()) // a virus scanner may have it open
	}
	return err
}

// OwnerOf returns the numbers that package os gives each process.
func OwnerOf(fs.FileInfo) (uid, gid int) { return -1, -1 }

func OpenTerminal() (*os.File, error) { return os.OpenFile("CONIN$", os.O_RDWR, 0) }

func InBackground(*os.File) bool { return false }

func EnableEscapes(terminal *os.File) bool {
	var mode uint32
	h := windows.Handle(terminal.Fd())
	return windows.GetConsoleMode(h, &mode) == nil &&
		windows.SetConsoleMode(h, mode|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING) == nil
}

// SetLinkTime fails: lcfs creates no links on Windows.
func SetLinkTime(string, time.Time) error { return errors.ErrUnsupported }
