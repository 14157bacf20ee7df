package filecmp

import (
	"bytes"
	"context"
)

// step is the number of bytes that are read at a time from each file.
const step = 1 << 20

// File is a file that may have holes.
type File interface {
	// Read fills dst from offset off. It returns fewer bytes only at the end of the file.
	Read(ctx context.Context, off int64, dst []byte) (int, error)
	// SeekData returns the first offset from off on that lies in no hole. found is false if there
	// is none.
	SeekData(ctx context.Context, off int64) (data int64, found bool, err error)
}

// Equal reports whether two files have the same first size bytes. It stops at the first difference,
// and skips the holes that both files have.
func Equal(ctx context.Context, files [2]File, size int64) (bool, error) {
	buffers := [2][]byte{make([]byte, min(size, step)), make([]byte, min(size, step))}
	for off := int64(0); off < size; {
		if err := ctx.Err(); err != nil {
			return false, err
		}
		length := min(size-off, step)
		for i, f := range files {
			buffers[i] = buffers[i][:length]
			if n, err := f.Read(ctx, off, buffers[i]); err != nil || int64(n) < length {
				return false, err
			}
		}
		if !bytes.Equal(buffers[0], buffers[1]) {
			return false, nil
		}
		if off += length; off < size && len(bytes.TrimLeft(buffers[0], "\x00")) == 0 {
			var err error
			if off, err = skipHoles(ctx, files, off, size); err != nil {
				return false, err
			}
		}
	}
	return true, nil
}

// skipHoles returns the first offset from off on at which one of the files has data, or size.
func skipHoles(ctx context.Context, files [2]File, off, size int64) (int64, error) {
	next := size
	for _, f := range files {
		data, found, err := f.SeekData(ctx, off)
		if err != nil {
			return 0, err
		}
		if found {
			next = min(next, data)
		}
	}
	return next, nil
}
