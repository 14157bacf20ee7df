package local

import (
	"maps"
	"regexp"
	"slices"
	"sync"

	"lcfs/master/internal/state"
	"lcfs/pkg/lcfs"
)

const maxHints = 32 // addresses that count from one master

// hintForm matches HOST:PORT in printable ASCII.
var hintForm = regexp.MustCompile(`^[!-~]{1,255}:[0-9]{1,5}$`)

// book holds what this master knows of addresses beyond the state. The zero value is ready.
type book struct {
	mu    sync.Mutex
	moves map[lcfs.ServerID]move
	heard map[lcfs.ServerID][]string // the hints that each master has last passed on
}

// move says that a master answers at another address than the one in the state.
type move struct{ recorded, found string }

// findAddr returns the address of a master, given its row.
func (b *book) findAddr(row state.Server) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if m, ok := b.moves[row.ID]; ok && m.recorded == row.Addr {
		return m.found
	}
	return row.Addr
}

// noteAnswers records the answers of one master in a round of the search. It returns the master's
// new address, or "" if it has none.
func (b *book) noteAnswers(row state.Server, answers []answer) string {
	answersAt := func(addr string) bool {
		return slices.ContainsFunc(answers, func(a answer) bool { return a.addr == addr })
	}
	isCopied := slices.ContainsFunc(answers, func(a answer) bool { return a.reply.Process != answers[0].reply.Process })
	was := b.findAddr(row)
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case isCopied || answersAt(row.Addr):
		delete(b.moves, row.ID)
	case len(answers) > 0 && !answersAt(was):
		if b.moves == nil {
			b.moves = map[lcfs.ServerID]move{}
		}
		b.moves[row.ID] = move{row.Addr, answers[0].addr}
		return answers[0].addr
	}
	return ""
}

func (b *book) noteHints(from lcfs.ServerID, addrs []string) {
	var hints []string
	for _, addr := range addrs[:min(len(addrs), maxHints)] {
		if hintForm.MatchString(addr) {
			hints = append(hints, addr)
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.heard == nil {
		b.heard = map[lcfs.ServerID][]string{}
	}
	b.heard[from] = hints
}

func (b *book) listHints() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Concat(slices.Collect(maps.Values(b.heard))...)
}

// listSoughtRows returns the rows of the masters that the search looks for. A master that has left
// may be needed for the majority until raft has removed it.
func (m *Master) listSoughtRows() (rows []state.Server) {
	for _, row := range m.Servers() {
		if row.Role == lcfs.RoleMaster && (row.State != state.ServerLeft || m.IsMember(row.ID)) {
			rows = append(rows, row)
		}
	}
	return rows
}

// listOwnHints returns the addresses that this master passes on, its own first.
func (m *Master) listOwnHints() []string { return append(m.Masters(), m.Told...) }

// listHints returns all addresses at which another master may be. Another master may have got this
// one's old address.
func (m *Master) listHints() []string {
	addrs := append(m.listOwnHints(), m.book.listHints()...)
	for _, row := range m.listSoughtRows() {
		addrs = append(addrs, row.Addr, m.book.findAddr(row))
	}
	slices.Sort(addrs)
	return slices.DeleteFunc(slices.Compact(addrs), func(addr string) bool { return addr == m.Addr || addr == "" })
}

// HasMoved reports whether the state has another address for this master.
func (m *Master) HasMoved() bool {
	recorded := m.MasterAddr(m.ID)
	return recorded != "" && recorded != m.Addr
}
