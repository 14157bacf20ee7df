package hint

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lcfs/cmd/lcfs/internal/cli"
)

// suggestCommand returns the remedy for a command line that names no command, or "".
func suggestCommand(root *cobra.Command, args []string) string {
	words, d := splitWords(args), newDictionary(root)
	if len(words) == 0 {
		return ""
	}
	for _, row := range pathAdvice {
		if hasWord(row.words, words[0]) && strings.Contains(strings.Join(args, ""), "/") {
			return row.advice
		}
	}
	best := d.findPhrases(words)
	if len(best) == 0 { // a subcommand without its group, or a command behind a needless word
		if best = d.findSubcommands(words[0]); len(best) == 0 {
			best = d.findPhrases(words[1:])
		}
		return describePhrases(best)
	}
	if len(best[0].words) == 1 && slices.Contains(listSynonyms("volume"), words[0]) { // as in "volume mount"
		if behind := d.findPhrases(words[1:]); len(behind) > 0 {
			return describePhrases(behind)
		}
	}
	group := best[0].cmd
	if len(best) > 1 || group == nil || !group.HasSubCommands() {
		return describePhrases(best)
	}
	var names []string
	for _, sub := range listCommands(group) {
		names = append(names, sub.Name())
	}
	remedy := "'" + group.CommandPath() + "' has " + strings.Join(names, ", ")
	if len(words) > 1 && words[1] != "help" && d.known[words[1]] { // a command in the wrong group
		if best = d.findPhrases(words[1:]); len(best) == 0 {
			best = d.findSubcommands(words[1])
		}
		if len(best) > 0 {
			remedy += "; " + describePhrases(best)
		}
	}
	if advice := groupAdvice[group.Name()]; advice != "" && !strings.Contains(remedy, "; ") {
		remedy += "; " + advice
	}
	return remedy
}

// splitWords returns the words at the start of a command line, also from "snapshot-create".
func splitWords(args []string) (words []string) {
	for _, arg := range args {
		if strings.Contains(arg, "/") || isOption(arg) {
			break
		}
		words = append(words, strings.FieldsFunc(strings.ToLower(arg), func(r rune) bool {
			return strings.ContainsRune("-_:= ", r)
		})...)
	}
	return words
}

// phrase is one or two words that a person may type, with their command or with advice.
type phrase struct {
	words  []string // each may have alternatives, as in "a|b"
	cmd    *cobra.Command
	advice string
}

// dictionary has the commands of lcfs, and the phrases of other systems.
type dictionary struct {
	phrases []phrase
	known   map[string]bool // words that are no typing errors
}

func newDictionary(root *cobra.Command) *dictionary {
	d := &dictionary{known: map[string]bool{}}
	for _, row := range foreignCommands {
		for words := range strings.SplitSeq(row.phrases, ",") {
			d.phrases = append(d.phrases, phrase{words: strings.Fields(words), advice: row.advice})
		}
	}
	for _, cmd := range listCommands(root) {
		d.phrases = append(d.phrases, phrase{words: splitWords(listPathWords(cmd)), cmd: cmd})
	}
	for _, p := range d.phrases {
		for word := range strings.SplitSeq(strings.Join(p.words, "|"), "|") {
			for _, w := range listSynonyms(word) {
				d.known[w] = true
			}
		}
	}
	return d
}

// listSynonyms returns word, and then its synonyms.
func listSynonyms(word string) []string { return strings.Fields(word + " " + synonyms[word]) }

// findPhrases returns the phrases that fit the first words best, in either order.
func (d *dictionary) findPhrases(words []string) []phrase {
	return d.findBest(func(p phrase) int {
		switch {
		case len(words) == 0:
			return 0
		case len(p.words) == 1:
			return d.rateWord(words[0], p.words[0])
		case p.cmd != nil && cli.EditDistance(words[0], p.words[0]+p.words[1]) <= 1:
			return same * same
		case len(words) == 1:
			return 0
		}
		return max(d.rateWord(words[0], p.words[0])*d.rateWord(words[1], p.words[1]),
			d.rateWord(words[0], p.words[1])*d.rateWord(words[1], p.words[0])-1)
	})
}

// findSubcommands returns the commands of all groups whose own name fits word best.
func (d *dictionary) findSubcommands(word string) []phrase {
	return d.findBest(func(p phrase) int {
		if p.cmd == nil || len(listPathWords(p.cmd)) < 2 {
			return 0
		}
		return min(d.rateWord(word, p.cmd.Name()), synonym)
	})
}

func (d *dictionary) findBest(rate func(phrase) int) (best []phrase) {
	most := 1
	for _, p := range d.phrases {
		if rating := rate(p); rating > most {
			best, most = []phrase{p}, rating
		} else if rating == most {
			best = append(best, p)
		}
	}
	return best
}

// Ratings of a typed word. The product of any two exceeds each single one, so that a phrase of two
// words wins.
const (
	twoErrors = iota + 4
	nearSynonym
	prefix
	oneError
	synonym
	plural
	same
)

// rateWord says how well a typed word fits one of the alternatives, or returns 0.
func (d *dictionary) rateWord(typed, alternatives string) (best int) {
	for word := range strings.SplitSeq(alternatives, "|") {
		for i, w := range listSynonyms(word) {
			rating := rateSpelling(typed, w)
			switch {
			case rating < plural && (d.known[typed] || d.known[strings.TrimSuffix(typed, "s")]):
			case i == 0:
				best = max(best, rating)
			case rating >= plural:
				best = max(best, synonym)
			case rating == oneError:
				best = max(best, nearSynonym)
			}
		}
	}
	return best
}

func rateSpelling(typed, word string) int {
	switch distance := cli.EditDistance(typed, word); {
	case distance == 0:
		return same
	case typed == word+"s":
		return plural
	case distance == 1 && len(word) > 2:
		return oneError
	case len(typed) > 1 && strings.HasPrefix(word, typed):
		return prefix
	case distance == 2 && len(word) > 5:
		return twoErrors
	}
	return 0
}

// describePhrases names the commands among equally good phrases, or else gives the first advice.
func describePhrases(best []phrase) string {
	var names []string
	for _, p := range best {
		if p.cmd != nil {
			names = append(names, "'"+p.cmd.CommandPath()+"'")
		}
	}
	if slices.Contains(names, "'lcfs key add'") { // the shorter way
		names = slices.Insert(names, 0, "'lcfs key invite'")
	}
	switch {
	case slices.Equal(names, []string{"'lcfs cluster create'"}):
		return "did you mean " + names[0] + "? Further machines run 'lcfs cluster join'"
	case len(names) > 0:
		return "did you mean " + strings.Join(slices.Compact(names), " or ") + "?"
	case len(best) > 0:
		return best[0].advice
	}
	return ""
}

// suggestForWord returns the remedy if a command and the word behind it form another phrase, as
// "master list" does, or "".
func suggestForWord(cmd *cobra.Command, word string) string {
	words, d := append(listPathWords(cmd), word), newDictionary(cmd.Root())
	if len(words) != 2 || !d.known[word] && !d.known[strings.TrimSuffix(word, "s")] {
		return ""
	}
	return describePhrases(slices.DeleteFunc(d.findPhrases(words), func(p phrase) bool {
		return len(p.words) < 2 || p.cmd != nil && p.cmd.Short == cmd.Short // the same command in a group
	}))
}
