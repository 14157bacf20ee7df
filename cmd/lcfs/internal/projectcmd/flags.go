package projectcmd

import (
	"errors"
	"fmt"
	"math/big"
	"regexp"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"lcfs/fs"
	"lcfs/pkg/lcfs"
)

// optional is a flag whose value stays nil unless the user gives it.
type optional[T any] struct {
	to    **T
	kind  string // for the help
	parse func(string) (T, error)
}

func (o optional[T]) String() string { return "" }
func (o optional[T]) Type() string   { return o.kind }

func (o optional[T]) Set(text string) error {
	v, err := o.parse(text)
	*o.to = &v
	return err
}

// declareRuleFlags declares the flags that describe a project.
func declareRuleFlags(cmd *cobra.Command, c *fs.ProjectChange) {
	f := cmd.Flags()
	f.Var(optional[int64]{&c.Bytes, "SIZE", parseQuota}, "quota",
		"most bytes, such as 500G or 1.5T, or none; T and TiB count by 1024, TB by 1000")
	f.Var(optional[int64]{&c.Files, "COUNT", parseFiles}, "files",
		"most files and directories, such as 50k or 1M (a million), or none")
	f.Var(optional[int]{&c.Replicas, "N", parseReplicas}, "replicas",
		"copies of each chunk, or default: as many as outside the project")
	f.Var(optional[bool]{&c.Snapshots, "on|off", parseSwitch}, "snapshots", "whether new snapshots include the project")
	f.Var(optional[string]{&c.Label, "TEXT", parseLabel}, "label",
		"a name for events, metrics and the web page; unlike the path, the masters can read it")
}

var numberWithUnit = regexp.MustCompile(`^(\d+(?:\.\d+)?|\.\d+) *([kmgtp]?)(ib|i|b|)$`)

// parseLimit reads a number with a unit, or "none" as 0. bases has the factor between two units for
// each allowed ending, and want describes the allowed texts.
func parseLimit(text string, bases map[string]int64, want string) (int64, error) {
	text = strings.ToLower(strings.TrimSpace(text))
	if text == "none" {
		return 0, nil
	}
	m := numberWithUnit.FindStringSubmatch(text)
	if m == nil || bases[m[3]] == 0 || m[2] == "" && strings.HasPrefix(m[3], "i") {
		return 0, errors.New(want)
	}
	exact, _ := new(big.Rat).SetString(m[1])
	if m[2] != "" {
		for range strings.Index("kmgtp", m[2]) + 1 {
			exact.Mul(exact, big.NewRat(bases[m[3]], 1))
		}
	}
	switch n := new(big.Int).Quo(exact.Num(), exact.Denom()); {
	case m[2] == "" && !exact.IsInt(): // the unit is probably missing
		return 0, errors.New(want)
	case n.Sign() == 0:
		return 0, errors.New("want at least 1, or none for no limit")
	case n.Cmp(big.NewInt(lcfs.MaxQuota)) > 0:
		return 0, errors.New("want less, or none for no limit")
	default:
		return n.Int64(), nil
	}
}

// parseQuota reads units as GNU programs do.
func parseQuota(text string) (int64, error) {
	return parseLimit(text, map[string]int64{"": 1024, "i": 1024, "ib": 1024, "b": 1000},
		"want a size such as 500G, 1.5T or 2TB, or none")
}

func parseFiles(text string) (int64, error) {
	return parseLimit(text, map[string]int64{"": 1000}, "want a number such as 5000, 50k or 1M, or none")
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

func parseSwitch(text string) (bool, error) {
	if text = strings.ToLower(text); text != "on" && text != "off" {
		return false, errors.New("want on or off")
	}
	return text == "on", nil
}

func parseLabel(text string) (string, error) {
	if len(text) > lcfs.MaxProjectLabel || !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl) {
		return "", fmt.Errorf("want one line of text, at most %d bytes", lcfs.MaxProjectLabel)
	}
	return text, nil
}
