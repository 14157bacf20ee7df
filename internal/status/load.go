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
