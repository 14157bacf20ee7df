package notify

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"lcfs/cmd/lcfs/internal/cli"
	"lcfs/internal/status"
)

const (
	maxLines   = 20
	maxSubject = 200  // bytes
	maxLine    = 900  // bytes; mail allows 998
	maxPush    = 4000 // bytes; ntfy allows 4096
	maxChat    = 1900 // bytes; Discord allows 2000 characters
)

// message is one call for help. docs/reference/notify.md lists the kinds.
type message struct {
	kind, health, host string
	summary            string
	lines              []string
}

// describe returns a message that has the present trouble, in the words of the status.
func describe(s *sight) message {
	m := message{kind: "trouble", health: status.Unavailable}
	m.host, _ = os.Hostname() // the message works without
	if s.status == nil {
		m.summary = m.health + ": no master answers"
		m.add("no master answers (%s): start the masters, or check this machine's network; "+
			"if the cluster has moved or is gone, run 'lcfs notify set' or 'lcfs notify off' here", cli.Reason(s.err))
		return m
	}
	if status.Severity(s.status.Health) >= 0 { // a chat gets this word outside the block of code
		m.health = s.status.Health
	}
	if m.health != status.Healthy {
		m.summary = strings.TrimSuffix(m.health+": "+s.status.Headline(), ": ")
	}
	for _, r := range s.status.Reasons {
		if r.CallsForHelp() {
			m.summary = cmp.Or(m.summary, r.What)
			m.add("%s: %s", r.What, r.Remedy)
		}
	}
	if s.status.Chunks.Damaged > 0 { // has no reason if only snapshots or backups use the chunks
		m.summary = cmp.Or(m.summary, "chunks are damaged on all replicas, but no present file")
	}
	return m
}

// compose returns the message that is due.
func (w *Watcher) compose(s *sight, v *verdict) message {
	m := describe(s)
	present := m.lines
	m.lines = nil // the status cannot show the following lines later, so no limit may cut them first
	for _, e := range slices.Backward(s.losses[max(0, len(s.losses)-maxLines/2):]) {
		m.add("%s: %s", formatTime(time.Unix(0, e.At)), e.Text)
	}
	if more := len(s.losses) - len(m.lines); more > 0 {
		m.add("'lcfs events' has %d earlier losses", more)
	}
	if w.Missed != "" {
		m.add("%s", w.Missed)
	}
	m.lines = append(m.lines, present...)
	if named := nameFindings(v.ended); len(named) > 0 {
		m.add("no longer in trouble: %s", strings.Join(named, ", "))
	}
	switch {
	case len(s.losses) > 0:
		m.kind, m.summary = "loss", strings.TrimSuffix("data was lost; "+m.summary, "; ")
	case m.summary == "":
		m.kind, m.summary = "ok", m.health+": all is well again"
	case !v.worse && len(v.ended) == 0 && w.Missed == "":
		m.kind, m.summary = "reminder", "still "+m.summary
	}
	return m
}

func formatTime(t time.Time) string { return t.Format(time.DateTime + " MST") }

func (m *message) add(format string, args ...any) {
	m.lines = append(m.lines, fmt.Sprintf(format, args...))
}

// subject returns one line of printable characters.
func (m *message) subject() string {
	return cut(cli.EscapeMessage("lcfs on "+m.host+": "+m.summary), maxSubject)
}

// text begins each line with characters of its own. So no name becomes a header of a mail, a ~
// command of mail(1), or the dot that ends the input of sendmail.
func (m *message) text() string {
	text := m.subject() + "\n\n"
	for i, line := range m.lines {
		if i == maxLines {
			return text + "- 'lcfs status' has more\n"
		}
		text += "- " + cut(cli.EscapeMessage(line), maxLine) + "\n"
	}
	return text
}

// withoutMarkup replaces the characters that end a block of code, or that a chat takes for a
// mention or a link even inside one.
var withoutMarkup = strings.NewReplacer("`", "'", "<", "‹", ">", "›", "@", "＠")

// encode returns JSON with the fields that the common receivers read.
func (m *message) encode() []byte {
	chat := "lcfs: " + m.kind + ", " + m.health + "\n```\n" + cut(withoutMarkup.Replace(m.text()), maxChat) + "\n```"
	b, _ := json.Marshal(map[string]any{ // strings always encode
		"kind": m.kind, "health": m.health, "host": m.host,
		"title": m.subject(), "message": cut(m.text(), maxPush), // ntfy, Gotify
		"text":    chat,                                                       // Slack, Mattermost
		"content": chat, "allowed_mentions": map[string][]string{"parse": {}}, // Discord
	})
	return b
}

func cut(text string, limit int) string {
	if text = strings.TrimSuffix(text, "\n"); len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit], "") + "..."
}
