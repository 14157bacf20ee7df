package version

import (
	"os/exec"
	"runtime/debug"
	"strings"
	"testing"
)

const example = Release + "+git20261228.072405.01234567"

func TestDescribeBuild(t *testing.T) {
	git := []debug.BuildSetting{{Key: "vcs.revision", Value: "0123456789abcdef"},
		{Key: "vcs.time", Value: "2026-12-28T07:24:05Z"}, {Key: "vcs.modified", Value: "true"}}
	own := debug.Module{Path: "lcfs"}
	for info, want := range map[*debug.BuildInfo]string{
		{Main: own, Settings: git[:2]}:                     example,
		{Main: own, Settings: git}:                         example + ".dirty",
		{Main: own}:                                        Release,
		{Main: debug.Module{Path: "other"}, Settings: git}: Release,
		nil: Release,
	} {
		if got := describeBuild(info); got != want {
			t.Errorf("%v has the version %q, want %q", info, got, want)
		}
	}
}

// TestVersionOfScripts has a tree without git, with a commit, and with a change.
func TestVersionOfScripts(t *testing.T) {
	if _, err := exec.LookPath("git"); err != nil {
		t.Skip("needs git")
	}
	out, err := exec.Command("bash", "-ec", `. ../../scripts/lib.sh; unset "${!GIT_@}"; root=$0
export TZ=XXX-5 GIT_CONFIG_GLOBAL=/dev/null GIT_COMMITTER_DATE=2026-12-28T09:24:05+02:00
install -D version.go "$0/pkg/version/version.go"; cd "$0"; version
git init -q; git add .; git -c user.name=a -c user.email=a@b commit -qm a
{ version; echo >>pkg/version/version.go; version; } | sed "s/$(git rev-parse --short=8 HEAD)/01234567/"`,
		t.TempDir()).CombinedOutput()
	if want := Release + "\n" + example + "\n" + example + ".dirty\n"; err != nil || string(out) != want {
		t.Errorf("the versions are\n%swant\n%s(%v)", out, want, err)
	}
}

func TestOfPeer(t *testing.T) {
	for reported, want := range map[string]string{"": Unreported, example: example, Unreported: "0.3?or?older",
		"\x1b[2J\n<b>\xff": "??2J??b??", strings.Repeat("9", 1<<20): strings.Repeat("9", maxLength)} {
		if got := OfPeer(reported); got != want {
			t.Errorf("%.80q becomes %.80q, want %q", reported, got, want)
		}
	}
}

func TestIsOlder(t *testing.T) {
	const early = "0.4+git20261228.072405.ffffffff"
	rising := []string{Unreported, early, "0.4+git20261228.100000.00000000", "0.4.1+git20260101.000000.00000000",
		"0.10", "1.0", "99999999999999999999999.0"}
	_, noDpkg := exec.LookPath("dpkg")
	for i, a := range rising {
		for j, b := range rising {
			if IsOlder(a, b) != (i < j) {
				t.Errorf("IsOlder(%q, %q) is %t", a, b, i >= j)
			}
		}
		if i > 1 && noDpkg == nil && exec.Command("dpkg", "--compare-versions", rising[i-1], "lt", a).Run() != nil {
			t.Errorf("dpkg does not put %s after %s", a, rising[i-1])
		}
	}
	for _, c := range [][2]string{{"", early}, {"", Unreported}, {"0.4", early}, {"mine", early},
		{early + ".dirty", early}} {
		if IsOlder(c[0], c[1]) || IsOlder(c[1], c[0]) {
			t.Errorf("%q have an order", c)
		}
	}
}
