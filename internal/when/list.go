package when

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// FormatList returns a list that fits into an extended attribute: "TAKEN KIND NAME/" for each
// snapshot. KIND is "-", "recent", or the time of expiry. Times are Unix nanoseconds.
func FormatList(all []Snapshot) (text []byte) {
	for _, s := range all {
		kind := "-"
		if s.Recent {
			kind = "recent"
		} else if !s.Expires.IsZero() {
			kind = fmt.Sprint(s.Expires.UnixNano())
		}
		text = fmt.Appendf(text, "%d %s %s/", s.Taken.UnixNano(), kind, s.Name)
	}
	return text
}

// ParseList reads a result of FormatList.
func ParseList(text []byte) (all []Snapshot, _ error) {
	for entry := range strings.FieldsFuncSeq(string(text), func(c rune) bool { return c == '/' }) {
		parts := strings.SplitN(entry, " ", 3)
		taken, err := strconv.ParseInt(parts[0], 10, 64)
		if err != nil || len(parts) < 3 {
			return nil, fmt.Errorf("%.60q describes no snapshot", entry)
		}
		s := Snapshot{Name: parts[2], Taken: time.Unix(0, taken), Recent: parts[1] == "recent"}
		if expires, err := strconv.ParseInt(parts[1], 10, 64); err == nil {
			s.Expires = time.Unix(0, expires)
		}
		all = append(all, s)
	}
	return all, nil
}
