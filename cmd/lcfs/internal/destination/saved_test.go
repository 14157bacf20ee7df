package destination

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
)

func TestAddresses(t *testing.T) {
	t.Chdir("/")
	for text, want := range map[string]string{
		" S3://Host:9000//Bucket/a b//c/\r\n": "s3://host:9000/Bucket/a b/c",
		"s3+http://[::1]:80/bucket":           "s3+http://[::1]:80/bucket",
		"./a:b/../usb/":                       "/usb",
	} {
		if got, err := parseAddress(text); got != want || err != nil {
			t.Errorf("%q is %q, %v; want %q", text, got, err, want)
		}
	}
	for _, text := range []string{" ", "s3://bucket", "s3:///bucket", "s3:host/bucket", "https://host/bucket",
		"ann@host:/dir", "s3://key:hunter2@host/bucket", "s3://key:1/hunter2@host/bucket", "s3://host:99999/bucket",
		"s3://host/bucket/../other", "/a\x1b[2J", "/\xff", strings.Repeat("/long", 200)} {
		if _, err := parseAddress(text); err == nil || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

// saveExample saves the destination "team" in a directory of the test.
func saveExample(t *testing.T) Saved {
	config := t.TempDir() + "/lcfs.toml"
	t.Setenv("LCFS_CONFIG", config)
	s := Saved{Spec: Spec{Address: "s3://host/bucket/Team", AccessKey: "saved", SecretKey: `hunter2"\`},
		Every: Period(90 * time.Minute), Lock: Period(48 * time.Hour), Limit: 20 << 20}
	if os.WriteFile(config, nil, 0o600) != nil || s.ChooseName("") != nil || s.Save() != nil {
		t.Fatal("cannot save")
	}
	return s
}

func TestSaved(t *testing.T) {
	s := saveExample(t)
	if info, err := os.Stat(s.Path()); err != nil || info.Mode() != 0o600 {
		t.Errorf("the file is %v, %v", info, err)
	}
	if got, err := Find("TEAM "); got != s || !IsDestination("team") || IsDestination(s.Path()) {
		t.Errorf("found %#v, %v", got, err)
	}
	t.Setenv("AWS_ACCESS_KEY_ID", "environment\r")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "x")
	for arg, want := range map[string]string{"team": "saved", s.Address + "/": "saved", "s3://other/bucket": "environment"} {
		if got, err := Resolve(t.Context(), arg); got.AccessKey != want {
			t.Errorf("%s has the key %q, %v", arg, got.AccessKey, err)
		}
	}
	if _, err := Find("tema"); !strings.Contains(fmt.Sprint(err), "team") {
		t.Errorf("a mistyped name: %v", err)
	}
	for wanted, want := range map[string]string{"": "team-2", "USB": "usb", "team": "", "../x": ""} {
		other := Saved{Spec: Spec{Address: "/media/team"}}
		if err := other.ChooseName(wanted); other.Name != want || (err != nil) != (want == "") {
			t.Errorf("--name %q gives %q, %v", wanted, other.Name, err)
		}
	}
}

func TestEditedFile(t *testing.T) {
	s := saveExample(t)
	for text, want := range map[string]string{
		"\ufeffAddress = '/usb'\r\nevery = ' 2 Days'\r\nlock = 'OFF'\r\nlimit = 50000\r\n": "<nil>",

		"secret-key = hunter2":            "line 1",
		"address = '/usb'\nevery = '15m'": "<nil>",
		"address = '/usb'\nevery = '14m'": "line 2",
		"address = '/usb'\nlimit = '20'":  "line 2",
		"address = '/usb'\nlok = '30d'":   "lok",
		"address = 'usb'":                 "full path",
		strings.Repeat("#", 1<<20):        "too large",
	} {
		if err := os.WriteFile(s.Path(), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		_, err := Find("team")
		if said := fmt.Sprint(err); !strings.Contains(said, want) || strings.Contains(said, "hunter") {
			t.Errorf("%.80q: %v, want %s", text, err, want)
		}
	}
}
