package admin

import (
	"testing"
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
