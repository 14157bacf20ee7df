package local

import (
	"slices"
	"testing"

	"lcfs/master/internal/state"
	"lcfs/pkg/wire"
)

func TestBook(t *testing.T) {
	var b book
	at := func(addr string, process uint64) answer {
		return answer{addr, "m", &wire.UnderstandsReply{Process: process}}
	}
	for _, step := range []struct {
		name, recorded string
		answers        []answer
		want           string
	}{
		{"it moves", "old", []answer{at("b", 1)}, "b"},
		{"it is silent", "old", nil, "b"},
		{"it has two addresses", "old", []answer{at("a", 1), at("b", 1)}, "b"},
		{"a copy runs", "old", []answer{at("a", 2), at("b", 1)}, "old"},
		{"the copy ends", "old", []answer{at("b", 1)}, "b"},
		{"it is back", "old", []answer{at("b", 3), at("old", 3)}, "old"},
		{"it moves again", "old", []answer{at("b", 4)}, "b"},
		{"it registers elsewhere", "new", nil, "new"},
	} {
		row := state.Server{ID: "m", Addr: step.recorded}
		if b.noteAnswers(row, step.answers); b.findAddr(row) != step.want {
			t.Errorf("%s: the address is %s, want %s", step.name, b.findAddr(row), step.want)
		}
	}
}

func TestHintsAreBounded(t *testing.T) {
	var b book
	b.noteHints("m", []string{"gone:1"})
	b.noteHints("m", append([]string{"no port", "a\n:1"}, slices.Repeat([]string{"a:1"}, 1000)...))
	if got := b.listHints(); !slices.Equal(got, slices.Repeat([]string{"a:1"}, maxHints-2)) {
		t.Errorf("the hints are %q", got)
	}
}
