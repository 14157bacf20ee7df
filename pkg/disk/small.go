package disk

import (
	"errors"
	"io"
	"io/fs"
	"os"
)

// MaxSmall is the limit of ReadSmall in bytes: far more than a key, a keyring or settings need.
const MaxSmall = 1 << 20

// ErrTooLarge is the cause of ReadSmall's error for a file beyond MaxSmall.
var ErrTooLarge = errors.New("it has more than 1 MiB")

// ReadSmall is os.ReadFile for a path that a user names, where a disk's image, a device or an
// endless pipe may stand by mistake.
func ReadSmall(path string) ([]byte, error) {
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	content, err := io.ReadAll(io.LimitReader(f, MaxSmall+1))
	if err == nil && len(content) > MaxSmall {
		return nil, &fs.PathError{Op: "read", Path: path, Err: ErrTooLarge}
	}
	return content, err
}
