package master

import (
	"context"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"lcfs/pkg/lcfs"
)

func TestDamagedMastersKey(t *testing.T) { inVirtualTime(t, testDamagedMastersKey) }

func testDamagedMastersKey(t *testing.T) {
	c := testConfig(t)
	_, stop := startNew(t, c)
	stop()
	path := filepath.Join(c.Dir, "masters.key")
	key := mustGet(os.ReadFile(path))
	flipped := slices.Clone(key)
	flipped[7] ^= 1
	for name, damage := range map[string]func() error{
		"flipped": func() error { return os.WriteFile(path, flipped, 0o600) },
		"empty":   func() error { return os.WriteFile(path, nil, 0o600) },
		"missing": func() error { return os.Remove(path) },
	} {
		if err := damage(); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		err := Run(ctx, c, func(*Master) {})
		cancel()
		if lcfs.KindOf(err) != lcfs.Corrupt || !strings.Contains(lcfs.RemedyOf(err), "another master") {
			t.Errorf("with the key %s, the master ends with %v", name, err)
		}
	}
	if err := os.WriteFile(path, key, 0o600); err != nil {
		t.Fatal(err)
	}
	start(t, c)
}
