package settings

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/BurntSushi/toml"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/pkg/disk"
)

// DecodeFile reads a file of settings into v. If a value lacks its quotes, the error is a
// cli.Failure whose remedy is the corrected line. Other errors of syntax may quote a secret.
func DecodeFile(path string, v any) (toml.MetaData, error) {
	text, err := disk.ReadSmall(path)
	if err != nil {
		return toml.MetaData{}, err
	}
	found, err := toml.Decode(string(text), v)
	bad, isSyntax := errors.AsType[toml.ParseError](err)
	if !isSyntax {
		return found, err
	}
	lines := strings.Split(strings.TrimPrefix(string(text), "\uFEFF"), "\n")
	for n := max(bad.Position.Line-1, 1); n <= min(bad.Position.Line, len(lines)); n++ { // it may count the line's end
		if corrected := addQuotes(lines[n-1]); corrected != "" {
			return found, &cli.Failure{What: "read " + path, Why: fmt.Sprintf("the value in line %d needs quotes", n),
				Remedy: "write " + corrected, Status: cli.ExitFailure}
		}
	}
	return found, err
}

var (
	assignment = regexp.MustCompile(`^\s*([\w-]+)\s*=\s*(\S.*?)(\s+#.*|\s*)$`)
	secretKey  = regexp.MustCompile(`join|token|-key|url|command`)
)

// addQuotes returns the corrected form of a line whose value lacks plain quotes, or "".
func addQuotes(line string) string {
	m := assignment.FindStringSubmatch(line)
	if _, err := toml.Decode(line+"\n", new(any)); m == nil || err == nil {
		return ""
	}
	key, value := m[1], strings.Trim(m[2], `“”„‘’`)
	if list, isList := strings.CutPrefix(value, "["); isList && strings.HasSuffix(list, "]") {
		value = strings.ReplaceAll(strings.TrimSuffix(list, "]"), " ", "")
	}
	switch {
	case value == "" || strings.ContainsAny(value[:1], `"'[{`):
		return ""
	case secretKey.MatchString(key):
		value = "…"
	}
	return key + " = " + strconv.Quote(value)
}
