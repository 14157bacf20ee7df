package status

import (
	"encoding/json"

	"lcfs/pkg/lcfs"
)

// Reason is one finding that the operator should know, with its remedy.
type Reason struct {
	Health string        `json:"health"` // the level that follows from the finding; Healthy for a mere hint
	Server lcfs.ServerID `json:"server,omitempty"`
	Disk   string        `json:"disk,omitempty"`
	Volume string        `json:"volume,omitempty"` // a further one; the finding is a mere hint then
	What   string        `json:"what"`
	Remedy string        `json:"remedy"`
	// Topic makes a hint call for help. It names the thing in trouble, and stays the same when
	// the text changes. Watchers store and exchange topics, so never reword one.
	Topic string `json:"topic,omitempty"`
	// Level rises when the trouble of Topic gets so much worse that the operator should hear again.
	Level int `json:"level,omitempty"`
}

// CallsForHelp reports whether the watchers of 'lcfs notify' send a message about the reason.
func (r Reason) CallsForHelp() bool { return r.Health != Healthy || r.Topic != "" }

// WithTopic returns the reason as one that calls for help.
func (r Reason) WithTopic(topic string) Reason {
	r.Topic = topic
	return r
}

// MarshalJSON adds the result of CallsForHelp.
func (r Reason) MarshalJSON() ([]byte, error) {
	type fields Reason
	return json.Marshal(struct {
		fields
		CallsForHelp bool `json:"calls_for_help"`
	}{fields(r), r.CallsForHelp()})
}
