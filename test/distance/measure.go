package distance

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"time"

	"lcfs/test/harness/line"
)

// Result is the cost of a row.
type Result struct {
	Time time.Duration
	line.Counts
}

// MB returns the megabytes in the busier direction.
func (r Result) MB() float64 { return float64(max(r.Up, r.Down)) / 1e6 }

func (r Result) String() string {
	return fmt.Sprintf("%.2f s, %d round trips, %.2f MB up, %.2f MB down, %d drops", r.Time.Seconds(), r.RoundTrips,
		float64(r.Up)/1e6, float64(r.Down)/1e6, r.Drops)
}

// lan is the line of a near mount.
var lan = line.Shape{RoundTrip: 500 * time.Microsecond, Rate: 1e9}

// Measure runs one of the site's rows. A row that writes can run only once.
func (s *Site) Measure(row Row) (_ Result, err error) {
	defer func() { err = errors.Join(err, s.stopMounts()) }()
	if err := s.mountForRow(row); err != nil {
		return Result{}, err
	}
	at := place{s, s.first, row.dirName()}
	if row.second != nil && row.second.step != nil {
		stop, failed := row.second.start(at.throughSecond())
		if failed != nil {
			return Result{}, failed
		}
		defer func() { err = errors.Join(err, stop()) }()
	}
	if row.before != nil {
		if err := row.before(at); err != nil {
			return Result{}, err
		}
	}
	counts, began := s.first.line.Counts(), time.Now()
	if err = row.work(at); err == nil && row.writes() {
		err = s.system.sync(s.first)
	}
	return Result{time.Since(began), s.first.line.Counts().Since(counts)}, err
}

// mountForRow shapes the lines first, because a mount measures its line as it connects.
func (s *Site) mountForRow(row Row) error {
	if err := errors.Join(os.RemoveAll(s.first.cache), os.RemoveAll(s.second.cache)); err != nil {
		return err
	}
	shape := s.config.Shape
	shape.RoundTrip = cmp.Or(row.roundTrip, shape.RoundTrip)
	s.first.line.SetShape(shape)
	if row.remount {
		if err := s.startMounts(row.Name+".earlier", s.first); err != nil {
			return err
		}
		if err := errors.Join(row.work(place{s, s.first, row.dirName()}), s.stopMounts()); err != nil {
			return err
		}
		s.first.line.SetShape(shape)
	}
	if row.second == nil {
		return s.startMounts(row.Name, s.first)
	}
	if row.second.near {
		shape = lan
	}
	s.second.line.SetShape(shape)
	return s.startMounts(row.Name, s.first, s.second)
}

// neighbour is the work of the second mount during a row.
type neighbour struct {
	near  bool
	step  func(at place, i int) error // nil = idle
	pause time.Duration               // between steps
}

// A neighbour works alone for headStart, so that it has all leases that it can get. A near one ends
// after starvedAfter, so that a row ends even if the far mount never gets a turn.
const headStart, starvedAfter = time.Second, 30 * time.Second

// start repeats the neighbour's step until stop is called.
func (n *neighbour) start(at place) (stop func() error, err error) {
	if err := n.step(at, 0); err != nil {
		return nil, err
	}
	over, result := make(chan struct{}), make(chan error, 1)
	go func() { result <- n.repeatSteps(at, over) }()
	time.Sleep(headStart)
	return func() error { close(over); return <-result }, nil
}

func (n *neighbour) repeatSteps(at place, over <-chan struct{}) error {
	for i, began := 1, time.Now(); !n.near || time.Since(began) < starvedAfter; i++ {
		select {
		case <-over:
			return nil
		case <-time.After(n.pause):
		}
		if err := n.step(at, i); err != nil {
			return err
		}
	}
	return nil
}
