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
	Loss      int64 // of a million packets of full size, so many are lost at random
}

var (
	ratePattern = regexp.MustCompile(`^([0-9.]+)([mg])bit(/s)?$`)
	rateUnits   = map[string]float64{"m": 1e6, "g": 1e9}
)

// ParseShape reads a round trip and a rate, such as "20ms,100Mbit". A loss may follow: ",0.5%".
func ParseShape(text string) (Shape, error) {
	trip, rate, ok := strings.Cut(strings.ReplaceAll(text, " ", ""), ",")
	if !ok {
		return Shape{}, fmt.Errorf("%q is not a round trip and a rate; write them as in 20ms,100Mbit", text)
	}
	roundTrip, err := time.ParseDuration(trip)
	if err != nil || roundTrip < 0 || roundTrip > 2*time.Second {
		return Shape{}, fmt.Errorf("%q is not a round trip from 0 to 2s; write it as in 20ms or 0.5ms", trip)
	}
	rate, loss, lossy := strings.Cut(rate, ",")
	number, _ := strings.CutSuffix(loss, "%")
	percent, _ := strconv.ParseFloat(number, 64)
	if lossy && (number == loss || !(percent > 0 && percent <= 10)) {
		return Shape{}, fmt.Errorf("%q is not a loss above 0 and up to 10%%; write it as in 0.5%%", loss)
	}
	var bits float64
	if m := ratePattern.FindStringSubmatch(strings.ToLower(rate)); m != nil {
		bits, err = strconv.ParseFloat(m[1], 64)
		bits *= rateUnits[m[2]]
	}
	if err != nil || bits < 1e6 || bits > 100e9 {
		return Shape{}, fmt.Errorf("%q is not a rate from 1Mbit to 100Gbit; write it as in 100Mbit or 2.5Gbit", rate)
	}
	return Shape{roundTrip, int64(bits), int64(percent * 1e4)}, nil
}

// String returns a text such as "20 ms, 100 Mbit/s".
func (s Shape) String() string {
	rate := fmt.Sprintf("%g Mbit/s", float64(s.Rate)/1e6)
	if s.Rate >= 1e9 {
		rate = fmt.Sprintf("%g Gbit/s", float64(s.Rate)/1e9)
	}
	if s.Loss > 0 {
		rate += fmt.Sprintf(", %g %% lost", float64(s.Loss)/1e4)
	}
	return fmt.Sprintf("%g ms, %s", float64(s.RoundTrip)/float64(time.Millisecond), rate)
}

// longestWait is the size of the queue: the line drops a packet that would wait longer for its
// turn. With less than a round trip, one connection could not keep the line full.
func (s Shape) longestWait() time.Duration { return max(s.RoundTrip, 50*time.Millisecond) }
