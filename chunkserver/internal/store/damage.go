package store

import (
	"fmt"
	"os"
	"sync"
	"time"
)

const (
	damageLife = 24 * time.Hour // for which a disk stays under suspicion after its last damaged replica
	damageNote = "damage"
)

// recentDamage counts the replicas that checks have found damaged on one disk. Repair replaces such
// a replica within seconds, so nothing else shows a disk that is dying.
type recentDamage struct {
	mu       sync.Mutex
	replicas int
	last     time.Time
	isNews   bool // damageNote lacks a replica
}

func (d *recentDamage) addReplica() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(d.last) > damageLife {
		d.replicas = 0
	}
	d.replicas, d.last = d.replicas+1, time.Now()
	d.isNews = true
}

func (d *recentDamage) count() int {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(d.last).Abs() > damageLife {
		return 0
	}
	return d.replicas
}

// loadDamage reads damageNote, which most disks lack.
func (d *disk) loadDamage() {
	var replicas int
	var last int64
	b, _ := os.ReadFile(d.path(damageNote))
	if _, err := fmt.Sscan(string(b), &replicas, &last); err == nil && replicas > 0 {
		d.damage.replicas, d.damage.last = replicas, time.Unix(last, 0)
	}
}

// saveDamage writes damageNote if there is news, so that a restart does not clear the disk.
func (s *Store) saveDamage(d *disk) {
	d.damage.mu.Lock()
	isNews, text := d.damage.isNews, fmt.Appendln(nil, d.damage.replicas, d.damage.last.Unix())
	d.damage.isNews = false
	d.damage.mu.Unlock()
	if !isNews || d.failed.Load() || d.isAway.Load() {
		return
	}
	if err := replaceFile(d.path("tmp"), d.dir, damageNote, text, time.Time{}); err != nil {
		s.cfg.Log.Warn("a restart will forget that the disk has damaged replicas", "disk", d.dir, "err", err)
	}
}
