package crowd

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"strconv"
)

// Files consist of words, which tell whether they are where they were written: the program that
// wrote, the number of the file, the place in it, how often something was written there, and a sum.
// Nothing is read in smaller pieces than a word, so what is seen of a write under way makes sense
// too. A word of zeros was never written.
const wordSize = 8

// encodeWord returns the word at a place, counted in words.
func encodeWord(program, file, at, turn int) uint64 {
	w := uint64(program+1)<<56 | uint64(uint16(file))<<40 | uint64(uint16(at))<<24 | uint64(uint8(turn))<<16
	return w | wordChecksum(w)
}

func wordChecksum(w uint64) uint64 { return (w >> 16) * 0x9e3779b97f4a7c15 >> 48 }

// encodeWords fills a piece of a file from off on.
func encodeWords(program, file, off, length, turn int) []byte {
	p := make([]byte, 0, length)
	for ; len(p) < length; off += wordSize {
		p = binary.LittleEndian.AppendUint64(p, encodeWord(program, file, off/wordSize, turn))
	}
	return p
}

// checkOrigin returns why these cannot be bytes of a file of this program from off on. They may be
// of any one file, as it may have had any name.
func checkOrigin(p []byte, program, off int) error {
	var file uint64
	for i := 0; i+wordSize <= len(p); i += wordSize {
		w := binary.LittleEndian.Uint64(p[i:])
		if w == 0 {
			continue
		}
		if w&0xffff != wordChecksum(w) || w>>56 != uint64(program+1) ||
			w>>24&0xffff != uint64(uint16((off+i)/wordSize)) {
			return fmt.Errorf("at %d is what nobody has written there: %s", off+i, describeWord(w))
		}
		if file != 0 && w>>40 != file {
			return fmt.Errorf("at %d begins another file: %s", off+i, describeWord(w))
		}
		file = w >> 40
	}
	if len(p)%wordSize != 0 {
		return fmt.Errorf("it ends with half a word, after %d bytes", off+len(p))
	}
	return nil
}

func describeWord(w uint64) string {
	if w&0xffff != wordChecksum(w) {
		return fmt.Sprintf("%016x", w)
	}
	return fmt.Sprintf("program %d, file %d, place %d, time %d", int(w>>56)-1, w>>40&0xffff, w>>24&0xffff*wordSize,
		w>>16&0xff)
}

// describeDifference returns where two contents part, or nothing.
func describeDifference(got, want []byte) string {
	if bytes.Equal(got, want) {
		return ""
	}
	for i := 0; i < max(len(got), len(want)); i += wordSize {
		a, b := "the end", "the end"
		if i+wordSize <= len(got) {
			a = describeWord(binary.LittleEndian.Uint64(got[i:]))
		}
		if i+wordSize <= len(want) {
			b = describeWord(binary.LittleEndian.Uint64(want[i:]))
		}
		if a != b {
			return fmt.Sprintf("%d bytes, want %d; at %d is (%s), want (%s)", len(got), len(want), i, a, b)
		}
	}
	return ""
}

// formatName returns a name that says whose it is and what it stands for: 3f12 is a file of program
// 3. The names of program 0 never change, nor do things go from the names with number 0, though
// other files may come in their place.
func formatName(program int, kind byte, number int) string {
	return fmt.Sprintf("%d%c%d", program, kind, number)
}

// parseName takes a name apart; the program is -1 if nobody made it.
func parseName(name string) (program int, kind byte, number int) {
	for i, c := range []byte(name) {
		if c == file || c == dir || c == symlink {
			program, err1 := strconv.Atoi(name[:i])
			number, err2 := strconv.Atoi(name[i+1:])
			if err1 == nil && err2 == nil {
				return program, c, number
			}
		}
	}
	return -1, 0, 0
}

// The file types, with the letters of find(1).
const (
	file    = 'f'
	dir     = 'd'
	symlink = 'l'
)

// isPermanent reports whether a name is there all the time.
func isPermanent(name string) bool {
	program, _, number := parseName(name)
	return program == 0 || program > 0 && number == 0
}
