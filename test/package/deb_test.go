package installed

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"sync"
	"testing"
)

// debianPackage returns the content of this tree's .deb. The first call builds the package, and all
// tests share it, also those that run in parallel. The caller must not change the bytes.
func debianPackage(t *testing.T) []byte {
	t.Helper()
	deb, err := buildPackage()
	if err != nil {
		t.Fatal(err)
	}
	return deb
}

var buildPackage = sync.OnceValues(func() ([]byte, error) {
	out, err := exec.Command("../../scripts/package").CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("scripts/package: %w\n%s", err, out)
	}
	return os.ReadFile(filepath.Join("../..", string(regexp.MustCompile(`\S+\.deb`).Find(out))))
})
