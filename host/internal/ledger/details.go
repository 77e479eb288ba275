package ledger

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"slices"
	"unicode/utf8"

	"github.com/klauspost/compress/s2"
)

// The details of a run are its message and its links. A plain row has them in the columns payload and details. A block has
// two more columns beside its rows, which older hosts do not read. Each is NULL if no row needs it, and otherwise compressed
// with S2. All numbers are varints:
//
//	logs     for each row its log (length, bytes); only blocks of plain successes have their logs here
//	details  for each row its payload (length plus one, bytes; 0: no message), and its extra (length, JSON)

// Message is what a run has kept of its message.
type Message struct {
	Payload []byte // its beginning, with secrets and redacted fields masked
	Size    int    // of the real payload, in bytes
	// Whole is true if nothing of the payload was cut off or masked, so that it can be sent again.
	Whole bool
	// Headers are those of the producer. Withheld names the ones that were not kept, because they are secret or too large.
	Headers  map[string][]string
	Withheld []string
}

type messageJSON struct {
	Payload       string              `json:"payload"`
	PayloadBase64 []byte              `json:"payload_base64,omitempty"`
	Size          int                 `json:"size"`
	Whole         bool                `json:"whole"`
	Headers       map[string][]string `json:"headers,omitempty"`
	Withheld      []string            `json:"withheld,omitempty"`
}

// MarshalJSON writes a payload that is not UTF-8 to payload_base64, and leaves payload empty.
func (m Message) MarshalJSON() ([]byte, error) {
	j := messageJSON{Size: m.Size, Whole: m.Whole, Headers: m.Headers, Withheld: m.Withheld}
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
	*m = Message{Payload: append(j.PayloadBase64, j.Payload...), Size: j.Size, Whole: j.Whole, Headers: j.Headers, Withheld: j.Withheld}
	return nil
}

// size returns roughly how many bytes of memory the message takes.
func (m *Message) size() int {
	if m == nil {
		return 0
	}
	const fixed, each = 96, 64
	n := fixed + len(m.Payload) + each*len(m.Withheld)
	for name, values := range m.Headers {
		for _, v := range values {
			n += each + len(name) + len(v)
		}
	}
	return n
}

// extra is the details of a run without its payload. Most runs have none.
type extra struct {
	Size     int                 `json:"size,omitempty"` // 0 if the payload is whole
	Partial  bool                `json:"partial,omitempty"`
	Headers  map[string][]string `json:"headers,omitempty"`
	Withheld []string            `json:"withheld,omitempty"`
	Links    *Links              `json:"links,omitempty"`
}

// Details returns a row's extra: its links, and its message without the payload, as JSON. Most rows have none.
func (r *Row) Details() (json.RawMessage, error) {
	m := r.Message
	if r.Links == nil && (m == nil || (m.Whole && len(m.Headers)+len(m.Withheld) == 0)) {
		return nil, nil
	}
	e := extra{Links: r.Links}
	if m != nil {
		e.Headers = m.Headers
		e.Withheld = m.Withheld
	}
	if m != nil && !m.Whole {
		e.Size = m.Size
		e.Partial = true
	}
	return json.Marshal(e)
}

// SetDetails gives a row its Message and Links. payload is nil if the row has no message. The row keeps neither slice.
func (r *Row) SetDetails(payload, extraJSON []byte) error {
	var e extra
	if len(extraJSON) > 0 {
		if err := json.Unmarshal(extraJSON, &e); err != nil {
			return err
		}
	}
	r.Links = e.Links
	if payload == nil {
		return nil
	}
	r.Message = &Message{Payload: append([]byte(nil), payload...), Size: len(payload), Whole: !e.Partial, Headers: e.Headers, Withheld: e.Withheld}
	if e.Partial {
		r.Message.Size = e.Size
	}
	return nil
}

// packer makes the compressed columns of blocks. What a method returns is valid until its next call.
type packer struct{ plain, logs, details []byte }

func (p *packer) packLogs(rows []Row) []byte {
	if !slices.ContainsFunc(rows, func(r Row) bool { return r.Log != "" }) {
		return nil
	}
	p.plain = p.plain[:0]
	for i := range rows {
		p.plain = appendText(p.plain, rows[i].Log)
	}
	p.logs = s2.Encode(p.logs[:cap(p.logs)], p.plain)
	return p.logs
}

func (p *packer) packDetails(rows []Row) ([]byte, error) {
	if !slices.ContainsFunc(rows, func(r Row) bool { return r.Message != nil || r.Links != nil }) {
		return nil, nil
	}
	b := p.plain[:0]
	for i := range rows {
		if m := rows[i].Message; m == nil {
			b = append(b, 0)
		} else {
			b = append(binary.AppendUvarint(b, uint64(len(m.Payload))+1), m.Payload...)
		}
		e, err := rows[i].Details()
		if err != nil {
			return nil, err
		}
		b = append(binary.AppendUvarint(b, uint64(len(e))), e...)
	}
	p.plain = b
	p.details = s2.Encode(p.details[:cap(p.details)], b)
	return p.details, nil
}

// maxInflated bounds the memory that a damaged length can take, in bytes. The writer's values are far smaller.
const maxInflated = 256 << 20

// inflate decompresses a column into buffer, or into new memory if buffer is too small.
func inflate(buffer, column []byte) ([]byte, error) {
	if n, err := s2.DecodedLen(column); err != nil || n > maxInflated {
		return nil, errBlock
	}
	return s2.Decode(buffer[:cap(buffer)], column)
}

// unpackLogs gives the rows of a block their logs. column may be nil.
func unpackLogs(rows []Row, column []byte) error {
	if column == nil {
		return nil
	}
	plain, err := inflate(nil, column)
	d := decoder{b: plain, err: err}
	for i := range rows {
		rows[i].Log = d.text()
	}
	return d.err
}

// unpackDetails gives the wanted rows of a block their details. column may be nil.
func unpackDetails(rows []Row, column []byte, wanted func(*Row) bool) error {
	if column == nil {
		return nil
	}
	plain, err := inflate(nil, column)
	d := decoder{b: plain, err: err}
	for i := range rows {
		var payload []byte
		if n := d.uvarint(); n > 0 {
			payload = d.bytes(n - 1)
		}
		e := d.bytes(d.uvarint())
		if d.err == nil && wanted(&rows[i]) {
			d.err = rows[i].SetDetails(payload, e)
		}
	}
	return d.err
}

// dropRepeatedMessages leaves each message only with the first of its rows, because every attempt has kept it.
func dropRepeatedMessages(rows []Row) {
	var shown *Row
	for i := range rows {
		r := &rows[i]
		switch {
		case r.Message == nil:
		case shown != nil && shown.message() == r.message() && bytes.Equal(shown.Message.Payload, r.Message.Payload):
			r.Message = nil
		default:
			shown = r
		}
	}
}
