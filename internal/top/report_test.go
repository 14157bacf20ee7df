package top

import (
	"bytes"
	"encoding/gob"
	"math"
	"slices"
	"strings"
	"testing"

	"lcfs/internal/status"
)

func TestLargestAnswersFitAttribute(t *testing.T) {
	long := strings.Repeat("x", 5000)
	load := Load{math.Pi, math.Pi, math.Pi, math.Pi, Chunkservers,
		map[Cause]float64{Masters: math.Pi, Chunkservers: math.Pi, Lease: math.Pi, Lock: math.Pi, Space: math.Pi}}
	at, place := Location{math.MaxUint64, Shorten(long, MaxPath)}, Shorten(long, MaxPlace)
	rivals := slices.Repeat([]status.Rival{{Place: place, Recalls: math.Pi}}, MaxRivals)
	program := Program{Name: long[:64], PID: math.MaxUint32, UID: math.MaxUint32, Load: load}
	report := Report{Total: load, Rivals: rivals,
		Programs:  slices.Repeat([]Program{program}, MaxPrograms),
		Dirs:      slices.Repeat([]Dir{{at, load}}, MaxDirs),
		Contested: slices.Repeat([]ContestedDir{{at, math.Pi, true, rivals, math.MaxInt32}}, MaxDirs)}
	lock := FileLock{Waiting, "fcntl", place, true, true, math.MaxUint32, true, math.MaxInt64, math.MaxInt64}
	for _, answer := range []any{report, FileLocks{Locks: slices.Repeat([]FileLock{lock}, MaxLocks)}} {
		var value bytes.Buffer
		if err := gob.NewEncoder(&value).Encode(answer); err != nil || value.Len() > 64<<10 {
			t.Errorf("%T takes %d bytes: %v", answer, value.Len(), err)
		}
	}
}
