package csi

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lcfs/cmd/lcfs/internal/treecopy"
)

// storedRecord is a record of version 1, which every later driver must read.
const storedRecord = `{"version":1,"driver":"csi.lcfs","name":"v","created":"2026-01-02T03:04:05Z",` +
	`"rules":{"files":50,"replicas":2,"snapshots":false},"from_snapshot":"s","bytes":7}`

func loadRecord(t *testing.T, text string) (entry, error) {
	dir := t.TempDir()
	if err := os.MkdirAll(filepath.Join(dir, "v", dataName), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "v", recordName), []byte(text), 0o400); err != nil {
		t.Fatal(err)
	}
	d, err := treecopy.Open(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close()
	return store{driver: "csi.lcfs"}.loadIn(d, volumes, "v")
}

func TestStoredRecord(t *testing.T) {
	e, err := loadRecord(t, storedRecord)
	if err != nil || e.Created.Year() != 2026 || *e.Rules.Files != 50 || *e.Rules.Replicas != 2 || *e.Rules.Snapshots ||
		e.FromSnapshot != "s" || e.Bytes != 7 {
		t.Errorf("%+v, %v", e, err)
	}
	for _, foreign := range []string{"", "{}", storedRecord[:40], strings.Replace(storedRecord, "csi.lcfs", "other", 1),
		strings.Replace(storedRecord, `"v"`, `"w"`, 1), strings.Repeat(" ", maxRecord) + storedRecord} {
		if _, err := loadRecord(t, foreign); !isForeign(err) {
			t.Errorf("%.50q: %v", foreign, err)
		}
	}
	if _, err := loadRecord(t, strings.Replace(storedRecord, ":1,", ":2,", 1)); status.Code(err) != codes.FailedPrecondition {
		t.Errorf("a newer record: %v", err)
	}
}
