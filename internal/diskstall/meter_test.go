package diskstall

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// feignDevice returns the device 8:16 of a machine. own and other are the requests per second that
// it and its neighbour complete.
func feignDevice(number string, own, other float64) Device {
	began := time.Now()
	return Device{number: number, read: func() ([]byte, error) {
		seconds := time.Since(began).Seconds()
		return fmt.Appendf(nil, "   8   0 sda %d 0 0 0 0 0 0 0 0 0 0\n   8  16 sdb 7 0 0 0 %d 0 0 0 1 0 0 0 0 0 0 0 0\n",
			int(other*seconds), int(own*seconds)), nil
	}}
}

func TestStallsAndLoad(t *testing.T) {
	const second = time.Second
	for _, c := range []struct {
		name, device    string
		own, other      float64
		writers, writes int
		wait, pause     time.Duration
		isNamed         bool
	}{
		{"stalls of 5 s", "8 16", 0, 500, 1, 9, 5 * second, 20 * time.Millisecond, true},
		{"stalls of 25 s", "8 16", 0, 500, 1, 3, 25 * second, second, true},
		{"stalls with several writers", "8 16", 0, 0, 4, 12, 5 * second, 0, true},
		{"stalls without a device", "0 40", 0, 10, 1, 9, 5 * second, second, true},
		{"a busy disk", "8 16", 3, 0, 4, 30, 10 * second, 0, false},
		{"a busy disk without a device", "0 40", 80, 0, 1, 30, 10 * second, 0, false},
		{"a slow disk", "8 16", 0, 0, 1, 200, 1900 * time.Millisecond, 0, false},
		{"one hang", "8 16", 0, 0, 4, 1, 100 * second, 0, false},
		{"a disk that spins up", "8 16", 0, 0, 1, 10, 10 * second, time.Minute, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := &Meter{Device: feignDevice(c.device, c.own, c.other)}
			var writers sync.WaitGroup
			for range c.writers {
				time.Sleep(time.Millisecond)
				writers.Go(func() {
					for range c.writes {
						time.Sleep(c.pause)
						end := m.BeginWrite()
						time.Sleep(c.wait)
						end()
					}
				})
			}
			if writers.Wait(); (m.Stalled() > 0) != c.isNamed {
				t.Errorf("%s: the disk has stalled for %v", c.name, m.Stalled())
			}
			if time.Sleep(Window); m.Stalled() > 0 || m.isArmed {
				t.Errorf("%s: the meter of an idle disk is %+v", c.name, m)
			}
		})
	}
}

// TestStoppedProcess: the process stands still in each write, so each check comes late.
func TestStoppedProcess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Meter{isArmed: true} // the test checks in place of the timer
		m.Device = feignDevice("8 16", 0, 0)
		for range 5 {
			end := m.BeginWrite()
			m.check()
			m.mu.Lock()
			m.checked = m.checked.Add(-20 * time.Second)
			m.mu.Unlock()
			m.check()
			end()
		}
		if got := m.Stalled(); got > 0 {
			t.Errorf("the disk has stalled for %v", got)
		}
	})
}

func TestBusyPercent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := &Meter{Device: feignDevice("8 16", 100, 0)}
		for range 300 {
			first, second := m.BeginWrite(), m.BeginWrite()
			time.Sleep(80 * time.Millisecond)
			first()
			second()
			time.Sleep(20 * time.Millisecond)
		}
		if got := m.BusyPercent(); got != 80 {
			t.Errorf("the disk is %d %% busy", got)
		}
		time.Sleep(time.Minute)
		if got := m.BusyPercent(); got != 0 {
			t.Errorf("an idle disk is %d %% busy", got)
		}
	})
}
