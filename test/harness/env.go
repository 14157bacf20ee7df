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
// the person who runs a test do not reach lcfs. Its masters have EndlessMinute.
func EnvWithoutSettings() []string {
	env := slices.DeleteFunc(os.Environ(), func(v string) bool { return strings.HasPrefix(v, "LCFS_") })
	return append(env, ShortMinute(EndlessMinute))
}

// EndlessMinute makes masters take no recent snapshots. Otherwise the clock would decide whether a
// test's deleted data goes.
const EndlessMinute = 1000 * time.Hour

// ShortMinute returns the variable with which masters take a recent snapshot at each period.
func ShortMinute(period time.Duration) string { return "LCFS_TEST_MINUTE=" + period.String() }
