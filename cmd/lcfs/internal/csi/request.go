package csi

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"lcfs/pkg/lcfs"
)

const (
	maxName      = 1024    // bytes; the specification allows 128
	defaultQuota = 1 << 30 // of a volume whose request names no size
)

func invalidArgument(format string, args ...any) error {
	return status.Errorf(codes.InvalidArgument, format, args...)
}

func missingFieldError(field string) error { return invalidArgument("the request lacks %s", field) }

func checkName(name string) error {
	if name == "" {
		return missingFieldError("name")
	} else if len(name) > maxName {
		return invalidArgument("the name has more than %d bytes", maxName)
	}
	return nil
}

// driverParameters returns the parameters without those that Kubernetes adds.
func driverParameters(all map[string]string) map[string]string {
	own := maps.Clone(all)
	maps.DeleteFunc(own, func(key, _ string) bool { return strings.HasPrefix(key, "csi.storage.k8s.io/") })
	return own
}

// takeValue removes a key from values, in any letter case, and returns its value.
func takeValue(values map[string]string, key string) (value string, found bool) {
	for _, given := range slices.Sorted(maps.Keys(values)) {
		if strings.EqualFold(strings.TrimSpace(given), key) {
			value, found = strings.TrimSpace(values[given]), true
			delete(values, given)
		}
	}
	return value, found
}

// parseClaim returns NAMESPACE/NAME of the claim behind a request, or "" if the provisioner lacks
// --extra-create-metadata.
func parseClaim(parameters map[string]string) string {
	name := parameters["csi.storage.k8s.io/pvc/name"]
	if claim := parameters["csi.storage.k8s.io/pvc/namespace"] + "/" + name; name != "" && len(claim) <= maxName {
		return claim
	}
	return ""
}

// sizeRange holds the least and the greatest quota that a request accepts. 0 means any.
type sizeRange struct{ least, most int64 }

func parseSize(r *spec.CapacityRange) (sizeRange, error) {
	s := sizeRange{r.GetRequiredBytes(), r.GetLimitBytes()}
	switch {
	case s.least < 0 || s.most < 0:
		return s, invalidArgument("the size is negative")
	case s.most != 0 && s.least > s.most:
		return s, status.Error(codes.OutOfRange, "required_bytes is above limit_bytes")
	case s.least > lcfs.MaxQuota:
		return s, status.Errorf(codes.OutOfRange, "a volume has at most %d bytes", int64(lcfs.MaxQuota))
	}
	return s, nil
}

// chooseQuota returns the quota for a new volume that holds so many bytes. Without limit_bytes, the
// quota is the required size even if that is too small: Kubernetes sends no limit, and checks its
// own quotas against the required size.
func (s sizeRange) chooseQuota(content int64) int64 {
	most := cmp.Or(s.most, s.least, lcfs.MaxQuota)
	return min(max(cmp.Or(s.least, defaultQuota), content), most)
}

// accepts reports whether a quota lies in the range. The quota 0 has no limit.
func (s sizeRange) accepts(quota int64) bool {
	quota = cmp.Or(quota, lcfs.MaxQuota)
	return quota >= s.least && (s.most == 0 || quota <= s.most)
}

// mountFlags lists the options of a bind mount by their names in mountinfo.
var mountFlags = map[string]uint64{"ro": unix.MOUNT_ATTR_RDONLY, "noexec": unix.MOUNT_ATTR_NOEXEC,
	"nosuid": unix.MOUNT_ATTR_NOSUID, "nodev": unix.MOUNT_ATTR_NODEV, "nosymfollow": unix.MOUNT_ATTR_NOSYMFOLLOW}

// idleFlags lists the options that change nothing, since reading never sets an access time in lcfs.
var idleFlags = []string{"", "defaults", "rw", "noatime", "nodiratime", "relatime"}

// parseCapability returns the attributes of the bind mount that a capability asks for.
func parseCapability(c *spec.VolumeCapability) (attributes uint64, err error) {
	mode := c.GetAccessMode().GetMode()
	switch _, known := spec.VolumeCapability_AccessMode_Mode_name[int32(mode)]; {
	case c == nil:
		return 0, missingFieldError("volume_capability")
	case c.GetBlock() != nil:
		return 0, invalidArgument("lcfs has no block volumes; ask for a filesystem")
	case c.GetMount() == nil:
		return 0, missingFieldError("the access type")
	case !known || mode == spec.VolumeCapability_AccessMode_UNKNOWN:
		return 0, missingFieldError("the access mode")
	case !slices.Contains([]string{"", "lcfs", fsType}, c.GetMount().GetFsType()):
		return 0, invalidArgument("the type of the filesystem is lcfs, not %.40q; leave it out", c.GetMount().GetFsType())
	case mode == spec.VolumeCapability_AccessMode_SINGLE_NODE_READER_ONLY,
		mode == spec.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY:
		attributes = unix.MOUNT_ATTR_RDONLY
	}
	for option := range strings.SplitSeq(strings.Join(c.GetMount().GetMountFlags(), ","), ",") {
		option, _, _ = strings.Cut(strings.ToLower(strings.TrimSpace(option)), "=") // a value may be a secret
		if mountFlags[option] == 0 && !slices.Contains(idleFlags, option) {
			return 0, invalidArgument("a volume cannot have the mount option %.40q; it takes %s", option,
				strings.Join(slices.Sorted(maps.Keys(mountFlags)), ", "))
		}
		attributes |= mountFlags[option]
	}
	return attributes, nil
}

func checkCapabilities(all []*spec.VolumeCapability) error {
	for _, c := range all {
		if _, err := parseCapability(c); err != nil {
			return err
		}
	}
	return nil
}
