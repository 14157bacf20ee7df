package offsitecmd

import (
	"fmt"
	"testing"

	"github.com/spf13/cobra"

	"lcfs/internal/offsite"
)

// TestListHidesExpiredCopies: the list has all present copies; expired ones need --deleted.
func TestListHidesExpiredCopies(t *testing.T) {
	all := []offsite.Copy{{Number: 1, Deleted: true}, {Number: 2}, {Number: 3, Deleted: true}, {Number: 4}}
	for withDeleted, want := range map[bool]string{false: "24", true: "1234"} {
		got := ""
		for _, c := range selectCopies(&cobra.Command{}, all, withDeleted) {
			got += fmt.Sprint(c.Number)
		}
		if got != want {
			t.Errorf("with --deleted=%v the list has the copies %s, want %s", withDeleted, got, want)
		}
	}
}
