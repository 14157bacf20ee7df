package histories

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/anishathalye/porcupine"
)

// patience is how long a history may take to check. It takes milliseconds unless something is
// wrong.
const patience = 2 * time.Minute

// History records the calls of the programs in one directory, and their results. It is safe for
// concurrent use.
type History struct {
	start  time.Time
	first  state
	lossy  map[int]bool // clients whose mount may have lost what it had not synced …
	struck int64        // … since it was struck …
	back   int64        // … until this moment, forever if it has gone

	mu     sync.Mutex
	events []event
	last   int64 // moment
	values int
	ids    id // of what unique gave
}

// event is one system call: when it began and ended, and what it did or saw at one
// moment each between the two.
type event struct {
	client       int
	began, ended int64
	text         string
	ops          []op
}

// now returns the nanoseconds since the start, but no moment twice: virtual time may
// stand still between two calls.
func (h *History) now() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.last = max(h.last+1, int64(time.Since(h.start)))
	return h.last
}

func (h *History) add(e event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.events = append(h.events, e)
}

// nextByte returns a byte that was not written for long.
func (h *History) nextByte() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.values++
	return 1 + h.values%255
}

func (h *History) newID() id {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ids++
	return h.ids
}

// porcupineModel is the tree for the checker.
func (h *History) porcupineModel() porcupine.Model {
	m := porcupine.NondeterministicModel{
		Init: func() []any { return []any{h.first} },
		Step: func(s, o, _ any) []any {
			next := s.(state).step(o.(op))
			all := make([]any, len(next))
			for i := range next {
				all[i] = next[i]
			}
			return all
		},
		Equal: equalStates, Hash: hashState,
		DescribeOperation: func(_, text any) string { return text.(string) },
		DescribeState:     func(s any) string { return s.(state).String() },
	}
	return m.ToModel()
}

// Check returns nil if the calls can have happened one after another, each between its start and
// its end. If they cannot, or if the checker does not finish, the error names the files that show
// the history.
func (h *History) Check(name string) error {
	slices.SortFunc(h.events, func(a, b event) int { return cmp.Compare(a.began, b.began) })
	h.markCrossedRenames()
	model := h.porcupineModel()
	ends := h.possibleLossStarts()
	for _, back := range h.possibleReturnTimes() {
		for _, end := range ends {
			if back < h.back && end > back {
				continue // the same as if nothing was lost
			}
			kept := toPorcupine(h.withoutLostCalls(end, back))
			if porcupine.CheckOperationsTimeout(model, kept, patience) == porcupine.Ok {
				return nil
			}
		}
	}
	result, info := porcupine.CheckOperationsVerbose(model, toPorcupine(h.events), patience)
	file := filepath.Join(os.TempDir(), "lcfs-history-"+name)
	err := porcupine.VisualizePath(model, info, file+".html")
	if err == nil {
		err = os.WriteFile(file+".txt", []byte(h.describe(info)), 0o644)
	}
	if err != nil {
		return fmt.Errorf("no order explains what was seen (%s), and it could not be written down: %w", result, err)
	}
	return fmt.Errorf("no order explains what was seen (%s): see %s.txt and .html", result, file)
}

// markCrossedRenames marks the renames that met another one, from their new name to their old one.
func (h *History) markCrossedRenames() {
	for i := range h.events {
		one := &h.events[i]
		if len(one.ops) != 1 || one.ops[0].verb != rename {
			continue
		}
		one.ops[0].meets = slices.ContainsFunc(h.events, func(e event) bool {
			return e.client != one.client && e.began < one.ended && e.ended > one.began && len(e.ops) == 1 &&
				e.ops[0].verb == rename &&
				e.ops[0].at == one.ops[0].to && e.ops[0].to == one.ops[0].at
		})
	}
}

func toPorcupine(events []event) (all []porcupine.Operation) {
	for _, e := range events {
		for _, o := range e.ops {
			all = append(all, porcupine.Operation{ClientId: e.client, Input: o, Output: e.text, Call: e.began,
				Return: e.ended})
		}
	}
	return all
}

// describe returns the history as text. Marked is what does not follow on the longest order that
// was found: the first of these to end is where to look.
func (h *History) describe(info porcupine.LinearizationInfo) string {
	var longest []porcupine.Operation
	for _, order := range info.PartialLinearizationsOperations()[0] {
		if len(order) > len(longest) {
			longest = order
		}
	}
	fits, now := map[string]int{}, h.first
	key := func(began int64, client int) string { return fmt.Sprint(began, " ", client) }
	var b strings.Builder
	for _, o := range longest {
		fits[key(o.Call, o.ClientId)]++
		if next := now.step(o.Input.(op)); len(next) > 0 {
			now = next[0]
		}
	}
	for _, e := range h.events {
		mark := " "
		if fits[key(e.began, e.client)] < len(e.ops) {
			mark = "?"
		}
		fmt.Fprintf(&b, "%s %9.3f to %9.3f ms  client %d  %s\n", mark, float64(e.began)/1e6, float64(e.ended)/1e6,
			e.client, e.text)
	}
	fmt.Fprintf(&b, "\nthe longest order ends with: %v\n", now)
	return b.String()
}

func (s state) String() string {
	var b strings.Builder
	for at, ino := range s.names {
		if ino != 0 {
			n := s.inode(ino)
			fmt.Fprintf(&b, "%v=%d%v ", slot(at), ino&^made, []byte(n.data))
		}
	}
	return b.String()
}
