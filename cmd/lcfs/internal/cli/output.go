package cli

import (
	"encoding/json"
	"io"
	"strconv"

	"lcfs/internal/status"
)

func PrintJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

func Size(n uint64) string { return status.Size(n) }

func QuoteAll(names []string) (all []string) {
	for _, name := range names {
		all = append(all, strconv.Quote(name))
	}
	return all
}
