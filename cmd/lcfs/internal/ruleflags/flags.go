package ruleflags

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
	"lcfs/pkg/units"
)

// optional is a flag whose value stays nil unless the user gives it.
type optional[T any] struct {
	to    **T
	kind  string // for the help
	parse func(string) (T, error)
	typed string
}

func newOptional[T any](to **T, kind string, parse func(string) (T, error)) *optional[T] {
	return &optional[T]{to: to, kind: kind, parse: parse}
}

func (o *optional[T]) String() string { return o.typed }
func (o *optional[T]) Type() string   { return o.kind }

func (o *optional[T]) Set(text string) error {
	v, err := o.parse(text)
	*o.to, o.typed = &v, text
	return err
}

// DeclareForProject declares the flags that describe a project.
func DeclareForProject(cmd *cobra.Command, c *fs.ProjectChange) {
	declare(cmd, c, "project")
	cmd.Flags().Var(newOptional(&c.Label, "TEXT", parseLabel), "label",
		"a name for events, metrics and the web page; unlike the path, the masters can read it")
}

// DeclareForVolume declares the flags that describe a further volume.
func DeclareForVolume(cmd *cobra.Command, c *fs.ProjectChange) { declare(cmd, c, "volume") }

// DeclareSnapshotLimit declares the limit of a volume's bytes in snapshots. The default is -1.
func DeclareSnapshotLimit(cmd *cobra.Command, limit **int64) {
	cmd.Flags().Var(newOptional(limit, "SIZE", func(text string) (int64, error) {
		if strings.EqualFold(text, "default") {
			return -1, nil
		}
		n, ok := units.ParseSize(text, 1000)
		return checkLimit(text, n, ok, "want a size such as 500G, none, or default")
	}), "snapshot-limit", "bytes in snapshots beyond which members can take no more, none, or default: the quota")
}

// DeclareCompression declares --compress. The rule stands apart from the others, because it needs
// the key that made the volume.
func DeclareCompression(cmd *cobra.Command, rule **fs.Compression, noun string) {
	kind, help := "on|off", "whether mounts compress new bytes; needs the key that made the volume"
	if noun == "project" {
		kind, help = kind+"|default", help+"; default: as outside the project"
	}
	cmd.Flags().Var(newOptional(rule, kind, parseCompression), "compress", help)
}

func parseCompression(text string) (fs.Compression, error) {
	switch on, ok := units.ParseSwitch(text); {
	case ok && on:
		return fs.CompressionOn, nil
	case ok:
		return fs.CompressionOff, nil
	case strings.EqualFold(strings.TrimSpace(text), "default"):
		return fs.CompressionDefault, nil
	}
	return "", errors.New("want on, off or default")
}

func declare(cmd *cobra.Command, c *fs.ProjectChange, noun string) {
	f := cmd.Flags()
	f.Var(newOptional(&c.Bytes, "SIZE", parseQuota), "quota",
		"most bytes, such as 500G or 1.5T, or none; T and TiB count by 1024, TB by 1000")
	f.Var(newOptional(&c.Files, "COUNT", parseFiles), "files",
		"most files and directories, such as 50k or 1M (a million), or none")
	f.Var(newOptional(&c.Replicas, "N", parseReplicas), "replicas",
		"replicas of each chunk, or default: as many as outside the "+noun)
	f.Var(newOptional(&c.Snapshots, "on|off", parseSwitch), "snapshots", "whether new snapshots include the "+noun)
}

func parseQuota(text string) (int64, error) {
	n, ok := units.ParseSize(text, 1000)
	return checkLimit(text, n, ok, "want a size such as 500G, 1.5T or 2TB, or none")
}

func parseFiles(text string) (int64, error) {
	n, ok := units.ParseCount(text)
	return checkLimit(text, n, ok, "want a number such as 5000, 50k or 1M, or none")
}

// checkLimit returns the limit n that was parsed from text, or 0 for "none". want describes the
// allowed texts.
func checkLimit(text string, n int64, parsed bool, want string) (int64, error) {
	switch {
	case strings.EqualFold(strings.TrimSpace(text), "none"):
		return 0, nil
	case !parsed:
		return 0, errors.New(want)
	case n == 0:
		return 0, errors.New("want at least 1, or none for no limit")
	case n > lcfs.MaxQuota:
		return 0, errors.New("want less, or none for no limit")
	}
	return n, nil
}

func parseSwitch(text string) (bool, error) {
	on, ok := units.ParseSwitch(text)
	if !ok {
		return false, errors.New("want on or off")
	}
	return on, nil
}

func parseReplicas(text string) (int, error) {
	if strings.EqualFold(text, "default") {
		return 0, nil
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > lcfs.MaxReplicas {
		return 0, fmt.Errorf("want a number from 1 to %d, or default", lcfs.MaxReplicas)
	}
	return n, nil
}

func parseLabel(text string) (string, error) {
	if len(text) > lcfs.MaxProjectLabel || !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl) {
		return "", fmt.Errorf("want one line of text, at most %d bytes", lcfs.MaxProjectLabel)
	}
	return text, nil
}
