package clustersetting

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"lcfs/pkg/units"
)

// Kind says which values a setting takes.
type Kind uint8

// The kinds.
const (
	Count Kind = iota // a number up to 255
	Delay             // any length of time
	Age               // a length of time up to a year, in whole milliseconds
	Word              // one of Setting.Words
)

// Setting is one row of the table.
type Setting struct {
	Name     string
	Kind     Kind
	Words    []string      // of a Word; the first is the default
	Default  time.Duration // of an Age
	TakesOff bool          // an Age takes "off" for 0

	Meaning  string
	Usual    string // values for examples and for the shell, with spaces between them
	Synonyms string // other systems' words, likewise
	// Risk, if set, returns a sentence if the next value is less safe than the old one, or else "".
	// old comes from the masters, and next is as the operator has typed it.
	Risk func(old, next string) string
}

// Find returns the setting with a name, or nil.
func Find(name string) *Setting {
	if i := slices.IndexFunc(All, func(s *Setting) bool { return s.Name == name }); i >= 0 {
		return All[i]
	}
	return nil
}

// DefaultValue returns the default of a Word or an Age, in the form of Parse.
func (s *Setting) DefaultValue() string {
	if s.Kind == Word {
		return s.Words[0]
	}
	return s.Default.String()
}

// Format returns a value of Parse as people write it.
func (s *Setting) Format(value string) string {
	if d, err := time.ParseDuration(value); err == nil && (s.Kind == Delay || s.Kind == Age) {
		return units.Duration(d)
	}
	return value
}

// Parse turns an operator's text into the form that the masters store and show.
func (s *Setting) Parse(text string) (value string, err error) {
	text = strings.ToLower(strings.TrimSpace(text))
	if on, isSwitch := units.ParseSwitch(text); isSwitch {
		if word := units.Switch(on); slices.Contains(s.Words, word) {
			text = word
		} else if s.TakesOff && !on {
			text = "0"
		}
	}
	var want string
	d, ok := units.ParseDuration(text)
	switch s.Kind {
	case Count:
		n, err := strconv.ParseUint(text, 10, 8)
		value, ok, want = fmt.Sprint(n), err == nil, "a number"
	case Delay:
		value, want = d.String(), "a time such as 20s"
	case Age:
		value, ok = d.Round(time.Millisecond).String(), ok && d >= 0 && d <= 365*units.Day
		want = "a time from 0 to 365d, such as 30m, 24h or 7d"
	case Word:
		if !slices.Contains(s.Words, text) {
			return "", fmt.Errorf("%s=%s: want %s", s.Name, text, strings.Join(s.Words, ", "))
		}
		return text, nil
	}
	if !ok {
		return "", fmt.Errorf("%s cannot be %q: want %s", s.Name, text, want)
	}
	return value, nil
}
