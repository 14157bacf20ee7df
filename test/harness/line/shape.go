package line

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Shape describes a line. The zero Shape passes packets on at once.
type Shape struct {
	RoundTrip time.Duration
	Rate      int64 // bits per second in each direction; 0 = no limit
}

var (
	ratePattern = regexp.MustCompile(`^([0-9.]+)([mg])bit(/s)?$`)
	rateUnits   = map[string]float64{"m": 1e6, "g": 1e9}
)

// ParseShape reads a round trip and a rate, such as "20ms,100Mbit".
func ParseShape(text string) (Shape, error) {
	trip, rate, ok := strings.Cut(strings.ReplaceAll(text, " ", ""), ",")
	if !ok {
		return Shape{}, fmt.Errorf("%q is not a round trip and a rate; write them as in 20ms,100Mbit", text)
	}
	roundTrip, err := time.ParseDuration(trip)
	if err != nil || roundTrip < 0 || roundTrip > 2*time.Second {
		return Shape{}, fmt.Errorf("%q is not a round trip from 0 to 2s; write it as in 20ms or 0.5ms", trip)
	}
	var bits float64
	if m := ratePattern.FindStringSubmatch(strings.ToLower(rate)); m != nil {
		bits, err = strconv.ParseFloat(m[1], 64)
		bits *= rateUnits[m[2]]
	}
	if err != nil || bits < 1e6 || bits > 100e9 {
		return Shape{}, fmt.Errorf("%q is not a rate from 1Mbit to 100Gbit; write it as in 100Mbit or 2.5Gbit", rate)
	}
	return Shape{roundTrip, int64(bits)}, nil
}

// String returns a text such as "20 ms, 100 Mbit/s".
func (s Shape) String() string {
	rate := fmt.Sprintf("%g Mbit/s", float64(s.Rate)/1e6)
	if s.Rate >= 1e9 {
		rate = fmt.Sprintf("%g Gbit/s", float64(s.Rate)/1e9)
	}
	return fmt.Sprintf("%g ms, %s", float64(s.RoundTrip)/float64(time.Millisecond), rate)
}

// longestWait is the size of the queue: the line drops a packet that would wait longer for its
// turn. With less than a round trip, one connection could not keep the line full.
func (s Shape) longestWait() time.Duration { return max(s.RoundTrip, 50*time.Millisecond) }
