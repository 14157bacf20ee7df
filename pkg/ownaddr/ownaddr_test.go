package ownaddr

import "testing"

func TestFindSuccessor(t *testing.T) {
	on := func(routed string, global ...string) interfaces { return interfaces{routed, global} }
	for _, c := range []struct {
		name, host  string
		before, now interfaces
		want        string
	}{
		{"no change", "a", on("a", "a"), on("a", "a"), ""},
		{"a new lease", "a", on("a", "a"), on("b", "b"), "b"},
		{"a new lease without a gateway", "a", on("", "a", "bridge"), on("", "b", "bridge"), "b"},
		{"the link is down", "a", on("a", "a"), on(""), ""},
		{"only a bridge is left", "a", on("a", "a", "bridge"), on("", "bridge"), ""},
		{"only a second uplink is left", "a", on("a", "a", "wifi"), on("wifi", "wifi"), ""},
		{"a VPN takes the route", "a", on("a", "a"), on("vpn", "a", "vpn"), ""},
		{"the first lease", loopback, on(""), on("a", "a"), "a"},
		{"the first lease beside a bridge", "bridge", on("", "bridge"), on("a", "a", "bridge"), "a"},
	} {
		if got := findSuccessor(c.host, c.before, c.now); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

func TestToward(t *testing.T) {
	if got := Toward([]string{"127.0.0.1:1"}); got != loopback {
		t.Errorf("a cluster on one machine gets %s", got)
	}
	if got := Toward([]string{"127.0.0.1:1", outside}); got != Default() {
		t.Errorf("a cluster on several machines gets %s, want %s", got, Default())
	}
}
