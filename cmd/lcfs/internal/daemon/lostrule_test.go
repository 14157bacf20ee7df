package daemon

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"os"
	"testing"
)

// TestSignsOfRules reads answers of this release, and of 0.5, which lacks had_rules.
func TestSignsOfRules(t *testing.T) {
	for answer, want := range map[string]bool{
		`{"projects": [{}]}`:                     false,
		`{"had_rules": true}`:                    true,
		`{"lost_rule": true}`:                    true,
		`{"compress": true}`:                     true,
		`{"projects": [{}, {"compress": true}]}`: true,
	} {
		var list ProjectList
		if err := json.Unmarshal([]byte(answer), &list); err != nil || list.showsRules() != want {
			t.Errorf("%s shows rules: %v, %v", answer, list.showsRules(), err)
		}
	}
}

// TestUnknownRulesMayBeLost gets no answer about the rules.
func TestUnknownRulesMayBeLost(t *testing.T) {
	if !MayLoseRule(t.Context(), t.TempDir()+"/missing") {
		t.Error("no rule can be lost, although no mount was found")
	}
	refuse := func(context.Context, string, string) (net.Conn, error) { return nil, os.ErrPermission }
	c := &Client{http: &http.Client{Transport: &http.Transport{DialContext: refuse}}}
	if !c.MayLoseRule(t.Context(), Request{}) {
		t.Error("no rule can be lost, although the request has failed")
	}
}
