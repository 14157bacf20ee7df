package offsitecmd

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/destination"
)

func TestAddWarnsOfSessionToken(t *testing.T) {
	var said strings.Builder
	a := addition{options: options{cmd: new(cobra.Command), asJSON: true}}
	a.cmd.SetOut(&said)
	a.cmd.SetErr(&said)
	err := a.printResult(&job{Saved: destination.Saved{Spec: destination.Spec{SessionToken: "token"}}}, true, false)
	if err != nil || !strings.Contains(said.String(), "session token") {
		t.Errorf("add says %q, %v", &said, err)
	}
}
