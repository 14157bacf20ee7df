package lint

import (
	"crypto/sha256"
	"fmt"
	"os"
	"regexp"
	"testing"
)

// releasedSettings has the start of the SHA-256 of each configuration file in the last release.
var releasedSettings = map[string]string{
	"deploy/lcfs.toml":        "748486b012da4365",
	"deploy/needrestart.conf": "293c19fcff154ba8",
}

// TestPackagedSettingsStay fails if a configuration file of the package changes, even in a comment.
// dpkg would then ask on each machine with settings. Without a terminal, the upgrade fails; and the
// answer "yes" makes a chunkserver forget its disks.
func TestPackagedSettingsStay(t *testing.T) {
	contents, err := os.ReadFile("../../deploy/nfpm.yaml")
	if err != nil {
		t.Fatal(err)
	}
	files := regexp.MustCompile(`src: ([^,]+),.*type: config`).FindAllStringSubmatch(string(contents), -1)
	if len(files) != len(releasedSettings) {
		t.Errorf("the package has %d configuration files, and this test knows %d", len(files), len(releasedSettings))
	}
	for _, file := range files {
		text, err := os.ReadFile("../../" + file[1])
		if sum := fmt.Sprintf("%.8x", sha256.Sum256(text)); err != nil || sum != releasedSettings[file[1]] {
			t.Errorf("%s is not as it was released (sum %s, error %v); put the change into the manual", file[1], sum, err)
		}
	}
}
