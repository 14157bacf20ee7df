package csi

import (
	"context"
	"errors"
	"math"
	"strconv"
	"strings"
	"sync"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"

	"lcfs/cmd/lcfs/internal/treecopy"
)

// noGroup stands for a request without volume_mount_group. No file can have this group.
const noGroup = math.MaxUint32

// parseGroup returns the group that is to use a volume. Kubernetes sends a pod's fsGroup.
func parseGroup(c *spec.VolumeCapability) (uint32, error) {
	text := c.GetMount().GetVolumeMountGroup()
	if text == "" {
		return noGroup, nil
	}
	gid, err := strconv.ParseUint(text, 10, 32)
	if err != nil || gid == noGroup {
		return 0, invalidArgument("volume_mount_group is %.40q; want the number of a group", text)
	}
	return uint32(gid), nil
}

// GroupPolicy says when a volume's files go to the group of a pod. The kubelet does not pass on the
// pod's own fsGroupChangePolicy.
type GroupPolicy string

// The first two policies have the meaning that they have in Kubernetes.
const (
	Always         GroupPolicy = "Always"
	OnRootMismatch GroupPolicy = "OnRootMismatch"
	Never          GroupPolicy = "Never"
)

// policyKey names a GroupPolicy among the parameters of a volume, and in its context.
const policyKey = "fsGroupChangePolicy"

// ParseGroupPolicy accepts any letter case.
func ParseGroupPolicy(text string) (GroupPolicy, error) {
	for _, policy := range []GroupPolicy{Always, OnRootMismatch, Never} {
		if strings.EqualFold(strings.TrimSpace(text), string(policy)) {
			return policy, nil
		}
	}
	return "", errors.New("want OnRootMismatch, Always or Never")
}

// takeGroupPolicy removes the policy from values, and returns it, or "".
func takeGroupPolicy(values map[string]string) (GroupPolicy, error) {
	text, found := takeValue(values, policyKey)
	policy, err := ParseGroupPolicy(text)
	if found && err != nil {
		return "", invalidArgument("%s cannot be %.40q: %v", policyKey, text, err)
	}
	return policy, nil
}

// grant says which group gets the files of which volume.
type grant struct {
	top uint64 // the inode of the volume's data
	gid uint32
}

// groupWalks gives volumes to groups before they are published. A large volume takes longer than
// Kubernetes waits. So a walk outlasts its request, and the repeated request finds the result. The
// zero value is ready.
type groupWalks struct{ byTarget sync.Map }

// groupWalk is the walk for one target. Only one request may use it at a time.
type groupWalk struct {
	ctx  context.Context
	stop context.CancelFunc
	done *grant // nil: no walk has succeeded
}

// findOrAdd returns the walk for a target. A request calls it before it can wait for the mount.
// Otherwise a walk could begin after its pod has gone, and take the files from the next pod.
func (g *groupWalks) findOrAdd(target string) *groupWalk {
	if walk, ok := g.byTarget.Load(target); ok {
		return walk.(*groupWalk)
	}
	walk := &groupWalk{}
	walk.ctx, walk.stop = context.WithCancel(context.Background())
	g.byTarget.Store(target, walk)
	return walk
}

// run returns when the group has the files durably.
func (w *groupWalk) run(data *treecopy.Dir, to grant, failed func(error)) error {
	if w.done != nil && *w.done == to {
		return nil
	}
	w.done = nil
	err := data.GiveToGroup(w.ctx, to.gid, failed)
	if err == nil {
		err = data.Sync()
	}
	if err == nil {
		w.done = &to
	}
	return err
}

// forget ends the walk for a target, without waiting for it.
func (g *groupWalks) forget(target string) {
	if walk, ok := g.byTarget.LoadAndDelete(target); ok {
		walk.(*groupWalk).stop()
	}
}

// giveToGroup prepares a volume for a publication that will make a new mount. It does nothing for
// the requests that the kubelet repeats while the pod runs, nor for one that will be refused.
func (n *node) giveToGroup(walk *groupWalk, p publication, data *treecopy.Dir, top *unix.Stat_t) error {
	if p.policy == OnRootMismatch && treecopy.HasGroup(top, p.group) {
		return nil
	}
	t, err := findTarget(p.target)
	if err != nil || t.mount != nil || p.alone && t.findOtherTarget(p.id) != "" {
		return err
	}
	const mostLogged = 10
	failures := 0
	return walk.run(data, grant{top.Ino, p.group}, func(err error) {
		if failures++; failures <= mostLogged {
			n.log.Warn("a file does not get the pod's group", "id", p.id, "err", err)
		}
	})
}
