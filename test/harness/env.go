package harness

import (
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"
)

// Seed returns the seed of a randomised test: LCFS_TEST_SEED, or 1 if that is not set.
func Seed(t testing.TB) uint64 {
	t.Helper()
	return EnvNumber(t, "LCFS_TEST_SEED", 1)
}

// EnvNumber returns the number in a variable of the environment, or otherwise if the variable is
// empty. It fails the test if the variable holds anything else.
func EnvNumber(t testing.TB, name string, otherwise uint64) uint64 {
	t.Helper()
	s := os.Getenv(name)
	if s == "" {
		return otherwise
	}
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return n
}

// EnvWithoutSettings returns the environment without the variables LCFS_…, so that the settings of
// the person who runs a test do not reach lcfs. The masters of this environment take no recent
// snapshots, which would keep deleted data depending on the clock; see ShortMinute.
func EnvWithoutSettings() []string {
	env := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "LCFS_") })
	return append(env, "LCFS_TEST_MINUTE=1000h")
}

// ShortMinute returns the variable with which masters take a recent snapshot at each period.
func ShortMinute(period time.Duration) string { return "LCFS_TEST_MINUTE=" + period.String() }
