package settings

import (
	"errors"
	"net"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// DeclareStateDir declares --state-dir.
func DeclareStateDir(cmd *cobra.Command, to *string) {
	cmd.Flags().StringVar(to, "state-dir", DefaultStateDir(), "directory of this machine's identities and keys")
}

// DeclareCacheDir declares --cache-dir.
func DeclareCacheDir(cmd *cobra.Command, to *string) {
	cmd.Flags().StringVar(to, "cache-dir", DefaultCacheDir(), "directory of the disk cache, on a local disk")
}

// DeclareMasters declares --master.
func DeclareMasters(cmd *cobra.Command, to *[]string) {
	cmd.Flags().Var(addresses{to}, "master", "HOST:PORT of a master; several for several masters")
}

// DeclareIfNew lets a container or a service have the same command line for all its starts.
func DeclareIfNew(cmd *cobra.Command, to *bool, flags string) {
	cmd.Flags().BoolVar(to, "if-new", false,
		"ignore "+flags+" after the first start, so that every start can have the same command")
}

// addresses is a flag value that lists masters.
type addresses struct{ to *[]string }

// NewAddressList returns a flag value that collects masters' addresses, and adds a missing port.
func NewAddressList(to *[]string) pflag.Value { return addresses{to} }

func (a addresses) String() string {
	if a.to == nil || len(*a.to) == 0 {
		return "" // tells pflag that there is no default
	}
	return "[" + strings.Join(*a.to, ",") + "]"
}

func (a addresses) Type() string { return "stringSlice" }

// Set appends the addresses in list.
func (a addresses) Set(list string) error {
	for _, addr := range strings.FieldsFunc(list, func(r rune) bool { return r == ',' || r == ' ' }) {
		if strings.Contains(addr, "/") {
			return errors.New("want HOST or HOST:PORT")
		}
		*a.to = append(*a.to, withPort(addr))
	}
	return nil
}

// withPort adds the masters' default port to an address that has no port.
func withPort(addr string) string {
	if _, _, err := net.SplitHostPort(addr); err == nil {
		return addr
	}
	return net.JoinHostPort(strings.Trim(addr, "[]"), "9400")
}
