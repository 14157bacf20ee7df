package state

import (
	"slices"

	"lcfs/pkg/lcfs"
)

// Rule says how many replicas a chunk should have. It names the cluster's setting without its
// value, so a change of the setting changes no row. 0: the setting. n up to lcfs.MaxReplicas: n
// replicas. orSetting + n: n replicas, or the setting if that is more.
type Rule uint8

const orSetting Rule = lcfs.MaxReplicas

// Replicas returns the number that the rule asks for. No rule asks for less than MinReplicas.
func (r Rule) Replicas(s Settings) int {
	switch {
	case r == 0:
		return int(s.Replicas)
	case r > orSetting:
		return int(max(uint8(r-orSetting), s.Replicas))
	}
	return int(max(uint8(r), s.MinReplicas))
}

// Rule returns the strictest rule of the files and snapshots that have bytes in the chunk.
func (k *Chunk) Rule() (r Rule) {
	others := k.Live + k.Kept
	if others == 0 {
		return Rule(k.Asked)
	}
	for i, bytes := range k.Ruled {
		if bytes > 0 {
			r, others = Rule(i+1), others-bytes
		}
	}
	if r != 0 && others > 0 {
		r += orSetting
	}
	return r
}

// Wanted returns the number of replicas that the chunk should have: its wanted margin plus
// 1.
func (k *Chunk) Wanted(s Settings) int { return k.Rule().Replicas(s) }

// RuledBytes has at index n-1 the part of a chunk's Live and Kept whose projects ask for n
// replicas. All other bytes follow the cluster's setting.
type RuledBytes [lcfs.MaxReplicas]int64

func (b *RuledBytes) add(replicas uint8, bytes int64) {
	if replicas != 0 {
		b[replicas-1] += bytes
	}
}

func (b *RuledBytes) fields(c *codec) {
	var used uint8 // a bit for each element that is not 0
	for i := range b {
		if b[i] != 0 {
			used |= 1 << i
		}
	}
	u8Field(c, &used)
	for i := range b {
		if used>>i&1 != 0 {
			u64Field(c, &b[i])
		}
	}
}

// Levels counts chunks by their margin plus 1, as Counters.Chunks does.
type Levels [lcfs.MaxReplicas + 1]uint64

func (l *Levels) fields(c *codec) {
	for i := range l {
		u64Field(c, &l[i])
	}
}

// LevelClass returns the class of the chunks with a rule whose margin plus 1 is level.
func LevelClass(r Rule, level int) Class {
	if r == 0 {
		return Class(level)
	}
	return classRuled + Class(int(r-1)*len(Levels{})+level)
}

// countAtLevel adds a chunk to the counters and the class of a level. by = -1 removes the chunk.
func (cs *chunkSet) countAtLevel(c *Chunk, level, by int) {
	rule := c.Rule()
	cs.counters().Chunks[level] += uint64(by)
	if cs.isIndexed(c.ID) {
		cs.setFlagRow(classKey(LevelClass(rule, level), c.ID), by < 0, by > 0)
	}
	if rule == 0 {
		return
	}
	k := tableKey(tRuleLevels, []byte{byte(rule)})
	levels, _ := readRow(&cs.reader, k, parseRecord[Levels])
	if levels[level] += uint64(by); levels == (Levels{}) {
		cs.del(k)
	} else {
		cs.putRecord(k, &levels)
	}
}

// Tally counts the chunks that are not DOOMED.
type Tally struct {
	Chunks   Levels                       // all of them
	ByWanted [lcfs.MaxReplicas + 1]Levels // by Chunk.Wanted
	Rules    []Rule                       // 0, and all other rules that a chunk has; ascending
}

// CountChunks returns the present Tally. It reads one row for each rule.
func (v *View) CountChunks() Tally {
	cluster, _ := v.Cluster()
	t := Tally{Chunks: v.Counters().Chunks, Rules: []Rule{0}}
	others := t.Chunks
	v.r.scan(tableKey(tRuleLevels), nil, func(k, val []byte) bool {
		rule := Rule(k[1])
		t.Rules = append(t.Rules, rule)
		for level, n := range mustParse(k, val, parseRecord[Levels]) {
			t.ByWanted[rule.Replicas(cluster.Settings)][level] += n
			others[level] -= n
		}
		return true
	})
	for level, n := range others {
		t.ByWanted[cluster.Settings.Replicas][level] += n
	}
	return t
}

// CountUneven counts the chunks with fewer replicas than wanted, and the chunks with more. No chunk
// can have more replicas than there are servers, so that number suffices.
func (t *Tally) CountUneven(servers int) (under, over uint64) {
	for wanted := range t.ByWanted {
		for level, n := range t.ByWanted[wanted] {
			if level < min(wanted, servers) {
				under += n
			} else if level > wanted {
				over += n
			}
		}
	}
	return under, over
}

// WantedNumbers returns the numbers of replicas that chunks want, in ascending order.
func (t *Tally) WantedNumbers() (numbers []int) {
	for wanted, levels := range t.ByWanted {
		if levels != (Levels{}) {
			numbers = append(numbers, wanted)
		}
	}
	return numbers
}

// lowerLevels moves n chunks down by one level, those with the highest levels first. Among equals
// it takes the chunks that want the most.
func (t *Tally) lowerLevels(n uint64) {
	before := t.ByWanted
	for level := lcfs.MaxReplicas; level > 0; level-- {
		for wanted, levels := range slices.Backward(before[:]) {
			some := min(n, levels[level])
			n -= some
			t.moveBetweenLevels(wanted, level, level-1, some)
		}
	}
}

// moveBetweenLevels takes n chunks that want so many replicas from one level to another.
func (t *Tally) moveBetweenLevels(wanted, from, to int, n uint64) {
	for _, l := range []*Levels{&t.Chunks, &t.ByWanted[wanted]} {
		l[from] -= n
		l[to] += n
	}
}
