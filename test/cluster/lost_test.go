package cluster

import (
	"strings"
	"testing"
)

func TestFindLoss(t *testing.T) {
	lines := map[rune]string{'(': beginExpecting + "TestA", ')': endExpecting + "TestA", '.': `level=INFO msg=mounted`,
		'u': `level=ERROR msg="data lost" ino=7`, 's': `level=WARN msg="` + SalvageMessages[0] + `"`}
	for story, fails := range map[string]bool{"..": false, ".u.": true, "s": true, "(us": false, "u(": true,
		"(u)s": false, "(u)u": true, "(()u)": false} {
		var log strings.Builder
		for _, event := range story {
			log.WriteString(lines[event] + "\n")
		}
		if err := FindLoss("mount-1", log.String()); (err != nil) != fails {
			t.Errorf("the log\n%sgives %v", &log, err)
		}
	}
}
