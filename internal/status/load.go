package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"lcfs/pkg/units"
)

// A load is a rough measure of work for the servers, in operations per second.
const (
	busyLoad       = 10       // a smaller load is not worth a line
	bytesPerLoad   = 64 << 10 // per second
	loadOfMount    = 0.1      // its keep-alives
	loadOfNewMount = 0.5      // one in a minute
)

// Rates is the present work of programs, as their mounts report it.
type Rates struct {
	ReadRate      float64 `json:"read_bytes_per_second"`
	WriteRate     float64 `json:"written_bytes_per_second"`
	OperationRate float64 `json:"operations_per_second"`
}

func (r Rates) load() float64 { return r.OperationRate + (r.ReadRate+r.WriteRate)/bytesPerLoad }

// Describe returns a text such as "3 MiB/s written, 120 operations/s". It leaves out rates below 1.
func (r Rates) Describe() string {
	var parts []string
	if r.ReadRate >= 1 {
		parts = append(parts, Size(uint64(r.ReadRate))+"/s read")
	}
	if r.WriteRate >= 1 {
		parts = append(parts, Size(uint64(r.WriteRate))+"/s written")
	}
	if r.OperationRate >= 1 {
		parts = append(parts, units.Count(uint64(r.OperationRate), "operation")+"/s")
	}
	return strings.Join(parts, ", ")
}

// SumRates returns the rates of several mounts together.
func SumRates(all []Mount) (sum Rates) {
	for i := range all {
		if t := all[i].Traffic; t != nil {
			sum = Rates{sum.ReadRate + t.ReadRate, sum.WriteRate + t.WriteRate, sum.OperationRate + t.OperationRate}
		}
	}
	return sum
}

// Load returns a number by which to compare the work of mounts.
func (m *Mount) Load() float64 {
	if m.Traffic == nil {
		return 0
	}
	return m.Traffic.load()
}

func (v *Volume) load() float64 {
	if !v.Suspended.IsZero() {
		return 0
	}
	return v.Rates.load() + loadOfMount*float64(v.Mounts) + loadOfNewMount*float64(v.NewMounts)
}

// DescribeLoad returns a text such as "12 mounts, 3 new in the last minute, 120 operations/s".
func (v *Volume) DescribeLoad() string {
	text := units.Count(v.Mounts, "mount")
	if v.NewMounts > 0 {
		text += fmt.Sprintf(", %d new in the last minute", v.NewMounts)
	}
	return strings.TrimSuffix(text+", "+v.Rates.Describe(), ", ")
}

// BusiestMounts returns at most n mounts with a load worth a line, the busiest first.
func BusiestMounts(all []Mount, n int) []*Mount { return listBusiest(all, n, (*Mount).Load) }

// BusiestVolumes is BusiestMounts for further volumes. Mounts count even while they are idle.
func BusiestVolumes(all []Volume, n int) []*Volume { return listBusiest(all, n, (*Volume).load) }

func listBusiest[T any](all []T, n int, load func(*T) float64) (busy []*T) {
	for i := range all {
		if load(&all[i]) >= busyLoad {
			busy = append(busy, &all[i])
		}
	}
	slices.SortStableFunc(busy, func(a, b *T) int { return cmp.Compare(load(b), load(a)) })
	return busy[:min(len(busy), n)]
}

// BusyDisk is a disk for which writes wait at least half of the time. It is slow, or has much work.
type BusyDisk struct {
	Dir     string `json:"dir,omitempty"`
	Percent uint32 `json:"percent"` // of the last seconds
}

// NewBusyDisk returns nil if the disk is not busy.
func NewBusyDisk(dir string, percent uint32) *BusyDisk {
	if percent < 50 {
		return nil
	}
	return &BusyDisk{dir, min(percent, 100)}
}

// NotableWait is the least wait of programs, in seconds per second, whose cause is worth a line.
const NotableWait = 0.05

// Rival is a mount that competes with others for leases.
type Rival struct {
	Place   string  `json:"place"`              // HOST:PATH
	Recalls float64 `json:"recalls_per_second"` // that it causes or suffers
	// IsLate says that the mount has not returned a lease for seconds.
	IsLate bool `json:"late,omitempty"`
}

// SlowedMounts returns at most n mounts with rivals, the one that waits longest first.
func SlowedMounts(all []Mount, n int) (slowed []*Mount) {
	for i := range all {
		if len(all[i].Rivals) > 0 && all[i].Traffic != nil {
			slowed = append(slowed, &all[i])
		}
	}
	slices.SortStableFunc(slowed, func(a, b *Mount) int {
		return cmp.Compare(b.Traffic.LeaseWait, a.Traffic.LeaseWait)
	})
	return slowed[:min(len(slowed), n)]
}
