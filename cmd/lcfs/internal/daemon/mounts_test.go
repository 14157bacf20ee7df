package daemon

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"testing"
)

// listSingleOptions returns, for each field of Showing, a value in which only that field is set.
func listSingleOptions(t *testing.T) map[string]Showing {
	all := map[string]Showing{}
	for _, f := range reflect.VisibleFields(reflect.TypeFor[Showing]()) {
		if f.Anonymous {
			continue
		}
		var how Showing
		switch v := reflect.ValueOf(&how).Elem().FieldByIndex(f.Index); v.Kind() {
		case reflect.Bool:
			v.SetBool(true)
		case reflect.String:
			v.SetString("text")
		case reflect.Slice:
			v.Set(reflect.MakeSlice(f.Type, 1, 1))
		default:
			t.Fatalf("the test has no value for %s", f.Name)
		}
		all[f.Name] = how
	}
	return all
}

// requestMount returns the options of a mount that AddMount has requested beside the first one.
func requestMount(t *testing.T, first, second Showing) Showing {
	chosen := make(chan Showing, 1)
	srv := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var q Request
		err := json.NewDecoder(r.Body).Decode(&q)
		if r.URL.Path == "/mount" || q.Show == nil {
			chosen <- guessOptions(first)
		} else {
			chosen <- *q.Show
		}
		writeAnswer(w, nil, err)
	}))
	defer srv.Close()
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "tcp", srv.Listener.Addr().String())
	}
	c := &Client{State: lastRelease, http: &http.Client{Transport: &http.Transport{DialContext: dial}}}
	if err := c.AddMount(t.Context(), "/second", second); err != nil {
		t.Fatal(err)
	}
	return <-chosen
}

// TestEachOptionStaysWithItsMount sets each field of Showing alone, on either of two mounts.
func TestEachOptionStaysWithItsMount(t *testing.T) {
	for name, how := range listSingleOptions(t) {
		if got := requestMount(t, Showing{}, how); !reflect.DeepEqual(got, how) {
			t.Errorf("a second mount with %s gets %+v", name, got)
		}
		if got := requestMount(t, how, Showing{}); !reflect.DeepEqual(got, Showing{}) {
			t.Errorf("a plain mount beside one with %s gets %+v", name, got)
		}
	}
}

// TestRequestWithoutOptions: an older command gets no option of the first mount but root's default.
func TestRequestWithoutOptions(t *testing.T) {
	for name, first := range listSingleOptions(t) {
		var want Showing
		want.Others = name == "Others" && os.Geteuid() == 0
		if got := guessOptions(first); !reflect.DeepEqual(got, want) {
			t.Errorf("a mount beside one with %s gets %+v", name, got)
		}
	}
}
