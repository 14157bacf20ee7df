package retention

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// MaxCount is the greatest count that Parse accepts.
const MaxCount = 10_000

// Rule keeps the Last newest items, and the newest item of so many hours, days, weeks and months.
type Rule struct{ Last, Hourly, Daily, Weekly, Monthly uint32 }

// clause is one count of a Rule. start returns the beginning of the period that contains a time;
// it is nil for Last.
type clause struct {
	name   string
	count  *uint32
	length time.Duration // of the shortest such period
	start  func(time.Time) time.Time
}

// clauses lists the shortest period first.
func (r *Rule) clauses() []clause {
	const day = 24 * time.Hour
	midnight := func(t time.Time, day int) time.Time {
		return time.Date(t.Year(), t.Month(), day, 0, 0, 0, 0, t.Location())
	}
	return []clause{
		{"last", &r.Last, 0, nil},
		{"hourly", &r.Hourly, time.Hour, func(t time.Time) time.Time {
			return t.Add(-time.Duration(t.Minute())*time.Minute - time.Duration(t.Second())*time.Second -
				time.Duration(t.Nanosecond()))
		}},
		{"daily", &r.Daily, day, func(t time.Time) time.Time { return midnight(t, t.Day()) }},
		{"weekly", &r.Weekly, 7 * day, func(t time.Time) time.Time {
			return midnight(t, t.Day()-(int(t.Weekday())+6)%7)
		}},
		{"monthly", &r.Monthly, 28 * day, func(t time.Time) time.Time { return midnight(t, 1) }},
	}
}

// Join returns a rule that keeps all that either rule keeps.
func (r Rule) Join(other Rule) Rule {
	for i, c := range r.clauses() {
		*c.count = max(*c.count, *other.clauses()[i].count)
	}
	return r
}

// PeriodStart returns the beginning of the rule's shortest period that contains t. It returns false
// if the rule has no period.
func (r Rule) PeriodStart(t time.Time) (time.Time, bool) {
	for _, c := range r.clauses() {
		if *c.count > 0 && c.start != nil {
			return c.start(t), true
		}
	}
	return t, false
}

// Reach returns the least age of the oldest item that a rule keeps, once it has run for long with
// an item at the start of each of its shortest periods. A longer period keeps its last item, so its
// oldest period and its newest one may both add nothing.
func (r Rule) Reach() (least time.Duration) {
	lost := 1 // periods
	for _, c := range r.clauses() {
		if *c.count > 0 && c.start != nil {
			least, lost = max(least, time.Duration(int(*c.count)-lost)*c.length), 2
		}
	}
	return least
}

// ListExpired returns the items that a rule does not keep. items has the oldest first. The zero
// Rule keeps all.
func ListExpired[T any](r Rule, items []T, timeOf func(T) time.Time) (expired []T) {
	keep := make([]bool, len(items))
	for _, c := range r.clauses() {
		periods := map[int64]bool{}
		for i := len(items) - 1; i >= 0 && len(periods) < int(*c.count); i-- {
			period := int64(i)
			if c.start != nil {
				period = c.start(timeOf(items[i])).Unix()
			}
			keep[i], periods[period] = keep[i] || !periods[period], true
		}
	}
	for i, item := range items {
		if !keep[i] && r != (Rule{}) {
			expired = append(expired, item)
		}
	}
	return expired
}

// String returns the text that Parse reads.
func (r Rule) String() string {
	var parts []string
	for _, c := range r.clauses() {
		if *c.count > 0 {
			parts = append(parts, fmt.Sprintf("%s=%d", c.name, *c.count))
		}
	}
	return strings.Join(parts, ",")
}

// Parse reads a rule such as "daily=7,weekly=4". It ignores letter case and spaces, and refuses a
// rule without a count above 0.
func Parse(text string) (r Rule, err error) {
	unused := r.clauses()
	words := strings.FieldsFunc(strings.ToLower(text),
		func(c rune) bool { return c == ',' || c == '=' || unicode.IsSpace(c) })
	for pair := range slices.Chunk(words, 2) {
		i := slices.IndexFunc(unused, func(c clause) bool { return c.name == pair[0] })
		n, err := strconv.ParseUint(pair[len(pair)-1], 10, 32)
		if i < 0 || err != nil || n > MaxCount {
			return Rule{}, fmt.Errorf("%.40q is wrong: last, hourly, daily, weekly and monthly take one count each, up to %d",
				strings.Join(pair, "="), MaxCount)
		}
		*unused[i].count = uint32(n)
		unused = slices.Delete(unused, i, i+1)
	}
	if r == (Rule{}) {
		return r, fmt.Errorf("the rule %.40q keeps nothing", text)
	}
	return r, nil
}
