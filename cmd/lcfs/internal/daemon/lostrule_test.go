package daemon

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"testing"
)

type fixedAnswer string

func (a fixedAnswer) RoundTrip(*http.Request) (*http.Response, error) {
	w := httptest.NewRecorder()
	err := json.NewEncoder(w).Encode(reply{Result: []byte(a)})
	return w.Result(), err
}

// TestSignsOfRules reads the answers of a process.
func TestSignsOfRules(t *testing.T) {
	for answer, want := range map[fixedAnswer]bool{
		`{"never_had_rules": true}`: false,
		`{"projects": [{}]}`:        true,
	} {
		c := &Client{State: lastRelease, http: &http.Client{Transport: answer}}
		if got := c.MayLoseRule(t.Context(), Request{}); got != want {
			t.Errorf("after the answer %s, a copy may lose a rule: %t", answer, got)
		}
	}
}

// TestUnknownRulesMayBeLost gets no answer about the rules.
func TestUnknownRulesMayBeLost(t *testing.T) {
	if !MayLoseRule(t.Context(), t.TempDir()+"/missing") {
		t.Error("no rule can be lost, although no mount was found")
	}
	refuse := func(context.Context, string, string) (net.Conn, error) { return nil, os.ErrPermission }
	c := &Client{State: lastRelease, http: &http.Client{Transport: &http.Transport{DialContext: refuse}}}
	if !c.MayLoseRule(t.Context(), Request{}) {
		t.Error("no rule can be lost, although the request has failed")
	}
}
