package admin

import (
	"testing"

	"lcfs/internal/clustersetting"
)

func TestParseSetting(t *testing.T) {
	for _, c := range []struct{ key, value, want string }{
		{"coding", "yes", "on"}, {"balance", "no", "off"}, {"balance", "yes", ""}, {"coding-after", "0", "0s"},
		{"coding-after", "365d", "8760h0m0s"}, {"coding-after", "365d1s", ""}, {"coding-after", "-1h", ""},
	} {
		next := settingsChange{options: map[string]string{}}
		err := new(Leader).parseSetting(&next, c.key, c.value)
		if (err != nil) != (c.want == "") || err == nil && next.options[c.key] != c.want {
			t.Errorf("%s=%s gives %v, %v", c.key, c.value, next.options, err)
		}
	}
}

func TestReleaseOfChange(t *testing.T) {
	for _, s := range clustersetting.All {
		if s.Since != "" && versionOfRelease[s.Since] == 0 {
			t.Errorf("versionOfRelease lacks %s, which %s needs", s.Since, s.Name)
		}
	}
	for want, options := range map[string]map[string]string{
		"0.2": {"coding": "off", "protect": "0s", "balance": "fast"},
		"0.3": {"coding": "on", "protect": "0s"},
		"0.4": {"coding": "on", "protect": "1h0m0s"},
	} {
		if got := (&settingsChange{options: options}).findRelease(); got != want {
			t.Errorf("%v needs %s, want %s", options, got, want)
		}
	}
}
