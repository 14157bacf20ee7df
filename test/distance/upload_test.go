package distance

import (
	"cmp"
	"fmt"
	"slices"
	"testing"
	"time"

	"lcfs/test/cluster"
	"lcfs/test/harness/line"
)

// BenchmarkUpload measures how long ls -l waits beside an upload of 160 MiB, and how well the
// upload fills its line. Run it with -benchtime 1x; a row at 2 Mbit/s takes 12 minutes.
func BenchmarkUpload(b *testing.B) {
	if why := cmp.Or(cluster.Unavailable(), line.Unavailable()); why != "" {
		b.Skip(why)
	}
	raisePriority(b)
	const far = 20 * time.Millisecond
	for _, shape := range []line.Shape{{RoundTrip: time.Millisecond, Rate: 100e6}, {RoundTrip: far, Rate: 100e6},
		{RoundTrip: far, Rate: 10e6}, {RoundTrip: far, Rate: 2e6}} {
		for _, command := range []string{"cp", "put"} {
			b.Run(fmt.Sprint(shape.RoundTrip, ",", shape.Rate/1e6, "Mbit/", command), func(b *testing.B) {
				site := startSite(b, shape, nil)
				got, err := site.MeasureUpload(Upload{Command: command, Files: 8, Size: 20 << 20})
				if err != nil {
					b.Fatal(err)
				}
				b.Log(got)
				b.ReportMetric(float64(got.Time), "ns/op")
				b.ReportMetric(slices.Max(got.Waits).Seconds(), "s-longest-wait")
				b.ReportMetric(100*got.Share, "%-of-line")
			})
		}
	}
}
