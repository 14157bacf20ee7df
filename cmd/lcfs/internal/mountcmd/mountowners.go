package mountcmd

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"lcfs/fs"
)

// idMapValue is the value of --map-user and --map-group. Each use of the flag adds pairs.
type idMapValue struct{ pairs *fs.IDMap }

// String returns the pairs as Set reads them.
func (v idMapValue) String() string {
	var list []string
	for _, p := range *v.pairs {
		list = append(list, fmt.Sprintf("%d:%d", p.Stored, p.Local))
	}
	return strings.Join(list, ",")
}

// Type returns the name of the value in the help.
func (v idMapValue) Type() string { return "STORED:LOCAL" }

// Set parses a list of pairs.
func (v idMapValue) Set(list string) error {
	for pair := range strings.SplitSeq(list, ",") {
		first, second, _ := strings.Cut(strings.TrimSpace(pair), ":")
		stored, err1 := strconv.ParseUint(first, 10, 32)
		local, err2 := strconv.ParseUint(second, 10, 32)
		if err1 != nil || err2 != nil {
			return errors.New("want the number in the volume and that on this machine, such as 1000:1001")
		}
		*v.pairs = append(*v.pairs, fs.IDPair{Stored: uint32(stored), Local: uint32(local)})
	}
	return v.pairs.Check()
}
