package undoplan

import (
	"strconv"
	"strings"
	"time"
	"unicode/utf8"
)

// maxName is the length of the longest name, in bytes.
const maxName = 255

// AsideName returns the name for a file that is set aside at this time. It shortens a long name.
// If the result is taken, the caller tries numbers from 1 up in place of 0.
func AsideName(name string, now time.Time, number int) string {
	end := AsideMark + now.Format(AsideLayout)
	if number > 0 {
		end = "." + strconv.Itoa(number) + end
	}
	cut := min(len(name), maxName-len(end))
	for cut > 0 && cut < len(name) && !utf8.RuneStart(name[cut]) {
		cut--
	}
	return name[:cut] + end
}

// IsAsideNameOf reports whether AsideName may have made aside of name.
func IsAsideNameOf(aside, name string) bool {
	old, stamp := CutStamp(aside)
	plain := strings.TrimRight(old, "0123456789")
	isCut := len(aside) > maxName-utf8.UTFMax && strings.HasPrefix(name, strings.TrimSuffix(plain, "."))
	return stamp != "" && (old == name || plain != old && plain == name+"." || isCut)
}
