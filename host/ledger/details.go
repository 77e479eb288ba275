package ledger

import (
	"encoding/json"
	"unicode/utf8"
)

// Message is what a run has kept of its message.
type Message struct {
	Payload []byte // its beginning, with secrets and redacted fields masked
	Size    int    // of the real payload, in bytes
	Headers map[string][]string
	// Whole is true if nothing of the payload and the headers was cut off or masked, so that the message can be sent again.
	Whole bool
}

type messageJSON struct {
	Payload       string              `json:"payload"`
	PayloadBase64 []byte              `json:"payload_base64,omitempty"`
	Size          int                 `json:"size"`
	Headers       map[string][]string `json:"headers,omitempty"`
	Whole         bool                `json:"whole"`
}

// MarshalJSON writes a payload that is not UTF-8 to payload_base64, and leaves payload empty.
func (m Message) MarshalJSON() ([]byte, error) {
	j := messageJSON{Size: m.Size, Headers: m.Headers, Whole: m.Whole}
	if utf8.Valid(m.Payload) {
		j.Payload = string(m.Payload)
	} else {
		j.PayloadBase64 = m.Payload
	}
	return json.Marshal(j)
}

// UnmarshalJSON reads what MarshalJSON writes.
func (m *Message) UnmarshalJSON(b []byte) error {
	var j messageJSON
	if err := json.Unmarshal(b, &j); err != nil {
		return err
	}
	*m = Message{Payload: append(j.PayloadBase64, j.Payload...), Size: j.Size, Headers: j.Headers, Whole: j.Whole}
	return nil
}
