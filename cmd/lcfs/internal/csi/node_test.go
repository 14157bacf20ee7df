package csi

import (
	"os"
	"path/filepath"
	"testing"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
)

// TestPolicyNeverKeepsGroup: a pod's fsGroup gets no files of a volume with the policy Never.
func TestPolicyNeverKeepsGroup(t *testing.T) {
	capability := &spec.VolumeCapability{
		AccessType: &spec.VolumeCapability_Mount{Mount: &spec.VolumeCapability_MountVolume{VolumeMountGroup: "7"}},
		AccessMode: &spec.VolumeCapability_AccessMode{Mode: spec.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER},
	}
	for policy, want := range map[GroupPolicy]uint32{Always: 7, OnRootMismatch: 7, Never: noGroup} {
		p, err := (&node{policy: policy}).parsePublication(&spec.NodePublishVolumeRequest{VolumeId: "v",
			TargetPath: filepath.Join(t.TempDir(), "mount"), VolumeCapability: capability})
		if err != nil || p.group != want {
			t.Errorf("%s: the group is %d, want %d; error: %v", policy, p.group, want, err)
		}
	}
}

// TestNoWarningAfterReboot: a final error would keep the kubelet from unpublishing the directory
// that an earlier publication has left.
func TestNoWarningAfterReboot(t *testing.T) {
	p := publication{id: "v", target: filepath.Join(t.TempDir(), "mount"), attributes: lockedReadOnly}
	if new(node).warnOnce(p) == nil {
		t.Error("a new pod gets no warning")
	}
	if err := os.Mkdir(p.target, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := new(node).warnOnce(p); err != nil {
		t.Errorf("a pod with an earlier publication is refused: %v", err)
	}
}
