package hint

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
)

// doubts has the commands for which a valid line is often a mistake. Each function returns the
// sentence for cli.ConfirmDoubt, or "".
var doubts = map[string]func(cmd *cobra.Command, args []string) string{
	"backup":         doubtBackupFile,
	"project create": doubtQuota,
	"project set":    doubtQuota,
	"put":            doubtMountPath,
	"set":            doubtMinutes,
	"token revoke": func(cmd *cobra.Command, args []string) string {
		if len(args) == 0 && cli.CanAsk() {
			return "This revokes all tokens and invitations; 'lcfs token revoke ID' revokes one of 'lcfs token list'."
		}
		return ""
	},
}

// addDoubt lets a command of the table doubts ask before it runs.
func addDoubt(cmd *cobra.Command) {
	doubt, run := doubts[cli.NameOf(cmd)], cmd.RunE
	if doubt == nil {
		return
	}
	if cmd.Flag("yes") == nil {
		cli.DeclareYes(cmd)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if text := doubt(cmd, args); text != "" {
			if err := cli.ConfirmDoubt(cmd, text); err != nil {
				return err
			}
		}
		return run(cmd, args)
	}
}

func doubtBackupFile(cmd *cobra.Command, args []string) string {
	if len(args) == 0 {
		return ""
	}
	advice := suggestForWord(cmd, args[0])
	if advice == "" || exists(args[0]) {
		return ""
	}
	return fmt.Sprintf("This writes a backup into a file with the name %q; %s.", args[0], advice)
}

func doubtMountPath(_ *cobra.Command, args []string) string {
	if target := args[len(args)-1]; len(args) > 1 && filepath.IsAbs(target) && isInMount(target) {
		return fmt.Sprintf("%s lies in a mount, but put takes a path from the top of the volume, without the mount point.",
			target)
	}
	return ""
}

var (
	fewBytes   = regexp.MustCompile(`^\d{1,4}$`)
	fewMinutes = regexp.MustCompile(`^(backup-every|backup-hold|coding-after|protect)=(\d|1[0-2])m$`)
)

func doubtQuota(cmd *cobra.Command, _ []string) string {
	if typed := cmd.Flag("quota").Value.String(); fewBytes.MatchString(typed) {
		return fmt.Sprintf("The quota has no unit, so it is %s bytes; --quota %[1]sG means gibibytes.", typed)
	}
	return ""
}

func doubtMinutes(_ *cobra.Command, args []string) string {
	for _, arg := range args {
		if fewMinutes.MatchString(strings.ToLower(arg)) {
			return arg + " counts in minutes; a month is 30d."
		}
	}
	return ""
}
