package systemd

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"strings"
)

// AskPassword asks through systemd's password agents: on the console during a boot, and at the
// terminal of 'systemctl start'. It gives up before a unit's default timeout of 90 s.
func AskPassword(ctx context.Context, prompt string) (string, error) {
	var said bytes.Buffer
	ask := exec.CommandContext(ctx, "systemd-ask-password", "--no-tty", "--timeout=80", "--", strings.TrimSpace(prompt))
	ask.Stderr = &said
	out, err := ask.Output()
	if err != nil {
		return "", cmp.Or(ctx.Err(), fmt.Errorf("systemd-ask-password got no passphrase: %s",
			cmp.Or(strings.TrimSpace(said.String()), err.Error())))
	}
	return strings.TrimSuffix(string(out), "\n"), nil
}
