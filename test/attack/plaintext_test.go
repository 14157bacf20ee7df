package attack

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"lcfs/test/cluster"
)

// TestNoPlaintext writes, reads and renames files whose content, names, attributes and link targets
// are known, and looks for them in everything that the servers keep and log, and in every packet:
// as they are, in base64 and in hex.
func TestNoPlaintext(t *testing.T) {
	c := cluster.New(t, cluster.Config{Masters: 1, Chunkservers: 2, Replicas: 2, Mounts: 2})
	const secret, control = "attack-at-dawn-by-the-river", "this-went-in-the-clear-over-the-network"
	address, _, err := net.SplitHostPort(masterAddr(t, c))
	must(t, err)
	network := capturePackets(t, address, control)
	useBothMounts(t, c, secret)
	sendPlainly(t, address, control)
	packets := network()
	t.Logf("%d bytes captured", len(packets))
	if found := findEncodings(packets, control); !slices.Contains(found, "plain") || len(packets) < 1<<20 {
		t.Fatal("the capture has not seen what was sent in the clear: it proves nothing")
	}
	if found := findEncodings(packets, secret); found != nil {
		t.Errorf("the network shows %v", found)
	}

	plain := t.TempDir()
	if out, err := exec.Command("cp", "-a", c.Mounts[0]+"/.", plain).CombinedOutput(); err != nil {
		t.Fatalf("copy: %v\n%s", err, out)
	}
	for _, form := range []string{base64.StdEncoding.EncodeToString([]byte("xx" + secret + "xx")),
		hex.EncodeToString([]byte(secret))} {
		if err := os.WriteFile(filepath.Join(plain, form[:8]), []byte(form), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if found := findEncodings(dumpTree(t, plain), secret); len(found) != 3 {
		t.Fatalf("only %v found in a copy that is not encrypted: the search proves nothing", found)
	}
	offsite := filepath.Join(c.Dir, "offsite")
	c.MustRun(t, "snapshot", "create", "name-of-a-snapshot")
	c.MustRun(t, "offsite", "run", offsite)
	if copied := dumpTree(t, offsite); len(copied) < 1<<20 || findEncodings(copied, "name-of-a-snapshot") != nil ||
		findEncodings(copied, "chunkserver-") != nil {
		t.Errorf("the offsite copy of %d bytes is too small, or shows the masters' state", len(copied))
	}
	for _, dir := range []string{"data", "log", "offsite"} {
		if found := findEncodings(dumpTree(t, filepath.Join(c.Dir, dir)), secret); found != nil {
			t.Errorf("the servers' %s shows %v", dir, found)
		}
	}
}

// useBothMounts uses one mount and reads through the other.
func useBothMounts(t *testing.T, c *cluster.Cluster, secret string) {
	t.Helper()
	at := func(mount int, name string) string { return filepath.Join(c.Mounts[mount], secret+"-dir", secret+name) }
	content := bytes.Repeat([]byte(secret+"\n"), 1<<16)
	must(t, os.Mkdir(filepath.Dir(at(0, "")), 0o755))
	must(t, os.WriteFile(at(0, "-big"), content, 0o600))
	must(t, os.WriteFile(at(0, "-small"), []byte(secret), 0o600))
	must(t, os.Rename(at(0, "-small"), at(0, "-moved")))
	must(t, os.Symlink(secret+"/target", at(0, "-link")))
	must(t, syscall.Setxattr(at(0, "-big"), "user."+secret, []byte(secret), 0))
	for _, name := range []string{"-big", "-moved"} {
		f, err := os.OpenFile(at(0, name), os.O_WRONLY, 0)
		must(t, err)
		must(t, f.Sync())
		must(t, f.Close())
	}
	got, err := os.ReadFile(at(1, "-big"))
	must(t, err)
	if !bytes.Equal(got, content) {
		t.Fatalf("the other mount reads %d bytes, which are others", len(got))
	}
	_, err = os.ReadDir(filepath.Dir(at(1, "")))
	must(t, err)
}

// findEncodings names the forms in which secret is in b.
func findEncodings(b []byte, secret string) (found []string) {
	if bytes.Contains(b, []byte(secret)) {
		found = append(found, "plain")
	}
	for shift := range 3 {
		// where it begins decides how base64 looks; the ends mix with what is beside them
		s := base64.StdEncoding.EncodeToString([]byte(strings.Repeat("x", shift) + secret))
		if bytes.Contains(b, []byte(s[4:len(s)-4])) {
			found = append(found, "base64")
			break
		}
	}
	if h := hex.EncodeToString([]byte(secret)); bytes.Contains(b, []byte(h)) ||
		bytes.Contains(b, []byte(strings.ToUpper(h))) {
		found = append(found, "hex")
	}
	return found
}

// dumpTree is the names and the content of all files below dir, one behind the other.
func dumpTree(t *testing.T, dir string) []byte {
	t.Helper()
	var all bytes.Buffer
	err := filepath.WalkDir(dir, func(path string, d os.DirEntry, err error) error {
		if err != nil {
			return err
		}
		fmt.Fprintln(&all, path)
		if !d.Type().IsRegular() {
			return nil
		}
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = io.Copy(&all, f)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return all.Bytes()
}

// sendPlainly sends text over a TCP connection to this address.
func sendPlainly(t *testing.T, address, text string) {
	t.Helper()
	l, err := net.Listen("tcp", address+":0")
	must(t, err)
	defer l.Close()
	conn, err := net.Dial("tcp", l.Addr().String())
	must(t, err)
	defer conn.Close()
	_, err = conn.Write([]byte(text))
	must(t, err)
}
