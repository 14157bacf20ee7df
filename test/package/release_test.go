package installed

import (
	"archive/zip"
	"bytes"
	"debug/buildinfo"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lcfs/test/harness/machine"
)

// TestImageLikePackage: a lone scripts/image gives the program and the licences of the package, and
// these name every module. Program, package, image and manifests have one version.
func TestImageLikePackage(t *testing.T) {
	if testing.Short() || machine.Unavailable() != "" {
		t.Skip("needs the package, which is built for the tests with machines")
	}
	t.Parallel()
	dir := t.TempDir()
	unpack := exec.Command("bash", "-ec", `cat >"$0/lcfs.deb"; dpkg-deb --extract "$0/lcfs.deb" "$0/deb"
../../scripts/image "$0/image" >"$0/name"
cd "$0"; tar -xf image; tar -xf "$(sed 's/.*"Layers":\["\(.*\)"\].*/\1/' manifest.json)"
grep -aq '"org.opencontainers.image.licenses":"Apache-2.0 AND .*MPL-2.0"' image
version=$(deb/usr/bin/lcfs version | cut -d ' ' -f 2); set -x
[ "$(dpkg-deb --field lcfs.deb Version)" = "1:$version" ]; [ "$(cat name)" = "localhost/lcfs:${version/+/-}" ]
grep -aqF "image.version\":\"$version\"" image
grep -F "newTag: \"${version/+/-}\"" deb/usr/share/doc/lcfs/kubernetes/kustomization.yaml
grep -F "tag: \"${version/+/-}\"" deb/usr/share/doc/lcfs/helm/lcfs/values.yaml
cmp {deb/,}usr/share/doc/lcfs/copyright`, dir)
	unpack.Stdin = bytes.NewReader(debianPackage(t))
	if said, err := unpack.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, said)
	}
	packaged, err := buildinfo.ReadFile(dir + "/deb/usr/bin/lcfs")
	imaged, other := buildinfo.ReadFile(dir + "/usr/bin/lcfs")
	text, unread := os.ReadFile(dir + "/usr/share/doc/lcfs/copyright")
	if err := errors.Join(err, other, unread); err != nil {
		t.Fatal(err)
	}
	if imaged.GoVersion != packaged.GoVersion {
		t.Errorf("the image is built with %s, and the package with %s", imaged.GoVersion, packaged.GoVersion)
	}
	want := []string{"--- go/LICENSE", "Mozilla Public License Version 2.0", "--- google.golang.org/grpc/NOTICE"}
	for _, module := range imaged.Deps {
		want = append(want, module.Path+" "+module.Version+"\nSource: https://", "--- "+module.Path+"/")
	}
	for _, part := range want {
		if !bytes.Contains(text, []byte(part)) {
			t.Errorf("the file copyright lacks %q", part)
		}
	}
}

// TestVulnerabilitiesFromModule: where the database is out of reach, the check takes its data from
// a proxy of modules. This proxy's data has one entry, for all releases of Go.
func TestVulnerabilitiesFromModule(t *testing.T) {
	if _, err := exec.LookPath("curl"); testing.Short() || err != nil {
		t.Skip("needs curl, and builds govulncheck")
	}
	t.Parallel()
	const module, version, id = "golang.org/x/vulndb", "v0.0.1", "GO-2000-0001"
	entry := json.RawMessage(`{"id": "` + id + `", "affected": [{"package": {"name": "stdlib", "ecosystem": "Go"},
		"ranges": [{"type": "SEMVER", "events": [{"introduced": "0"}]}],
		"ecosystem_specific": {"imports": [{"path": "os"}]}}], "database_specific": {}}`)
	var packed bytes.Buffer
	archive := zip.NewWriter(&packed)
	file, err := archive.Create(module + "@" + version + "/data/osv/" + id + ".json")
	if err == nil {
		err = errors.Join(json.NewEncoder(file).Encode(entry), archive.Close())
	}
	dir := t.TempDir()
	versions := filepath.Join(dir, "proxy", module, "@v")
	err = errors.Join(err, os.MkdirAll(versions, 0o755))
	for name, content := range map[string]string{"list": version, version + ".info": `{"Version": "` + version + `"}`,
		version + ".mod": "module " + module, version + ".zip": packed.String()} {
		err = errors.Join(err, os.WriteFile(filepath.Join(versions, name), []byte(content), 0o644))
	}
	if err != nil {
		t.Fatal(err)
	}
	for _, allow := range []string{"", "1"} {
		said, err := exec.Command("bash", "-ec", `. ../../scripts/lib.sh; need_go; tool=$(govulncheck_tool)
allow_vulnerabilities=$1
PATH=$(go env GOROOT)/bin:$PATH GOTOOLCHAIN=local GOVULNDB=file://$0/missing GOPROXY=file://$0/proxy GOSUMDB=off \
  GOMODCACHE=$0/cache GOFLAGS=-modcacherw check_vulnerabilities "$(go env GOROOT)/bin/gofmt"`, dir, allow).CombinedOutput()
		if (err == nil) != (allow != "") || !strings.Contains(string(said), id) ||
			!strings.Contains(string(said), "has known vulnerabilities") ||
			!strings.Contains(string(said), "--allow-vulnerabilities") {
			t.Errorf("with allow_vulnerabilities=%s, the check ends with %v:\n%s", allow, err, said)
		}
	}
}
