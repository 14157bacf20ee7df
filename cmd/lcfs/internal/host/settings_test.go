package host

import (
	"os"
	"path/filepath"
	"testing"
)

func TestWriteSettings(t *testing.T) {
	disks := Setting{"lcfs-chunkserver", "disk", []string{"/a", `/b "c"`}}
	const line = `disk = ["/a", "/b \"c\""]`
	for name, c := range map[string]struct{ before, after string }{
		"empty":          {"", "lcfs-chunkserver." + line + "\n"},
		"other lines":    {"# x\nzone = 'a'", "lcfs-chunkserver." + line + "\n# x\nzone = 'a'"},
		"replaced":       {"# x\nlcfs-chunkserver . disk='/x'\n", "# x\nlcfs-chunkserver." + line + "\n"},
		"section":        {"[lcfs-master]\n[lcfs-chunkserver]", "[lcfs-master]\n[lcfs-chunkserver]\n" + line + "\n"},
		"in the section": {"disk='/y'\n[lcfs-chunkserver]\ndisk='/x'\n", "disk='/y'\n[lcfs-chunkserver]\n" + line + "\n"},
		"from Windows":   {"\ufeff# x\r\n", "\ufefflcfs-chunkserver." + line + "\r\n# x\r\n"},
		"several lines":  {"lcfs-chunkserver.disk = [\n'/x',\n]\n", ""}, // refused
	} {
		t.Run(name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "lcfs.toml")
			if err := os.WriteFile(path, []byte(c.before), 0o600); err != nil {
				t.Fatal(err)
			}
			if err := os.Chmod(path, 0o664); err != nil {
				t.Fatal(err)
			}
			want := c.after
			if c.after == "" {
				want = c.before
			}
			for range 2 {
				err := WriteSettings(path, []Setting{disks})
				got, _ := os.ReadFile(path)
				if string(got) != want || (err != nil) != (c.after == "") {
					t.Fatalf("got %q, %v; want %q", got, err, want)
				}
			}
			if info, err := os.Stat(path); err != nil || info.Mode() != 0o664 {
				t.Errorf("the mode has changed: %v, %v", info.Mode(), err)
			}
		})
	}
}

func TestWithoutSetting(t *testing.T) {
	for text, want := range map[string]string{
		"\ufeffs.disk = 'a'\r\ndisk = 'b'\r\n": "\ufeff# s.disk = 'a'\r\ndisk = 'b'\r\n",
		"[s]\ndisk = [\n'a',\n]\nzone = 'z'\n": "[s]\n# disk = [\n# 'a',\n# ]\nzone = 'z'\n",
		"[t]\ndisk = 'a'\n[s]\ndisk = 'a'":     "[t]\ndisk = 'a'\n[s]\n# disk = 'a'",
		"s = {disk = 'a'}\n":                   "",
	} {
		if got, ok := withoutSetting(text, Setting{Section: "s", Key: "disk"}); got != want || ok != (want != "") {
			t.Errorf("%q becomes %q, %v", text, got, ok)
		}
	}
}
