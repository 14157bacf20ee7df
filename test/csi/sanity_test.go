package csi

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/kubernetes-csi/csi-test/v5/pkg/sanity"
	"github.com/onsi/ginkgo/v2"
	"github.com/onsi/ginkgo/v2/types"
	"github.com/onsi/gomega"
)

// lacking matches the reasons for which csi-sanity may skip a spec: the optional calls that the
// driver does not offer.
var lacking = regexp.MustCompile(`^(Controller ?(Publish|Unpublish).*|Node(Stage|Unstage|Expand)Volume|.*Health|` +
	`ControllerGetNodeInfo|NodeGetInfo.controller_get_node_info field|` +
	`.*Modify ?[Vv]olume|GetSnapshot|GroupControllerService|SNAPSHOT_ACCESSIBILITY_CONSTRAINTS) not supported$`)

// leastPassed is the number of specs for the driver's capabilities.
const leastPassed = 59

// TestSanity runs csi-sanity, with the controller and the node on different mounts.
func TestSanity(t *testing.T) {
	r := newRig(t)
	controller, node := r.startPair()
	config := sanity.NewTestConfig()
	config.Address, config.ControllerAddress = "unix://"+node.socket, "unix://"+controller.socket
	config.TargetPath, config.StagingPath = r.local+"/target", r.local+"/staging"
	defer sanity.GinkgoTest(&config).Finalize()

	passed, skipped := 0, map[string]int{}
	ginkgo.ReportAfterEach(func(spec ginkgo.SpecReport) {
		switch spec.State {
		case types.SpecStatePassed:
			passed++
		case types.SpecStateSkipped:
			skipped[strings.TrimSpace(spec.Failure.Message)]++
		case types.SpecStatePending:
			t.Log("csi-sanity has switched off:", spec.FullText())
		}
	})
	gomega.RegisterFailHandler(ginkgo.Fail)
	suite, reporter := ginkgo.GinkgoConfiguration()
	reporter.NoColor, reporter.Succinct, reporter.SilenceSkips = true, true, true
	ginkgo.RunSpecs(t, "csi-sanity", suite, reporter)

	if t.Logf("%d specs passed", passed); passed < leastPassed {
		t.Errorf("want at least %d", leastPassed)
	}
	for _, why := range slices.Sorted(maps.Keys(skipped)) {
		if t.Logf("%d skipped: %s", skipped[why], why); !lacking.MatchString(why) {
			t.Errorf("the driver has lost a capability: %s", why)
		}
	}
	r.awaitOnly()
}
