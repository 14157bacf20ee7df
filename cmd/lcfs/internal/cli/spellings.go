package cli

import (
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"lcfs/pkg/units"
)

// AcceptAllSpellings lets the switches and the times among the flags of cmd and its subcommands
// take every spelling of package units, such as yes and 2d, which pflag refuses.
func AcceptAllSpellings(cmd *cobra.Command) {
	for _, flags := range []*pflag.FlagSet{cmd.Flags(), cmd.PersistentFlags()} {
		flags.VisitAll(func(f *pflag.Flag) {
			if kind := f.Value.Type(); kind == "bool" || kind == "duration" {
				f.Value = anySpelling{f.Value}
				if f.DefValue == "0s" {
					f.DefValue = "0" // pflag's help omits only this default for a type of ours
				} else if d, err := time.ParseDuration(f.DefValue); err == nil {
					f.DefValue = units.Duration(d)
				}
			}
		})
	}
	for _, sub := range cmd.Commands() {
		AcceptAllSpellings(sub)
	}
}

// anySpelling translates a text for one of pflag's values.
type anySpelling struct{ pflag.Value }

func (v anySpelling) Set(text string) error {
	if on, ok := units.ParseSwitch(text); ok && v.Type() == "bool" {
		text = strconv.FormatBool(on)
	} else if d, ok := units.ParseDuration(text); ok && v.Type() == "duration" {
		text = d.String()
	}
	return v.Value.Set(text)
}
