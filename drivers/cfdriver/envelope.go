package cfdriver

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/copying"
)

const (
	envelopeVersion = 1
	// maxMessage is Cloudflare's limit for a message: 128 KB of 1000 bytes. metadataBytes of them are its own.
	maxMessage    = 128_000
	metadataBytes = 100
	// reserve is how many bytes Send leaves free for counts, state, errors and the reason of a death, so that every
	// message that we send can be copied.
	reserve = 16_000
)

// Cloudflare's content types. A pull returns bytes in base64, and json in base64 or as it is.
const (
	contentText  = "text"
	contentJSON  = "json"
	contentBytes = "bytes"
)

// values are the values of one header. JSON has a string or a list of strings.
type values []string

// UnmarshalJSON implements json.Unmarshaler.
func (v *values) UnmarshalJSON(b []byte) error {
	if len(b) > 0 && b[0] == '[' {
		return json.Unmarshal(b, (*[]string)(v))
	}
	var one string
	if err := json.Unmarshal(b, &one); err != nil {
		return err
	}
	*v = values{one}
	return nil
}

// MarshalJSON implements json.Marshaler.
func (v values) MarshalJSON() ([]byte, error) {
	if len(v) == 1 {
		return marshal(v[0])
	}
	return marshal([]string(v))
}

// envelope is the body of a message that we send. Producers may write the first part. The rest belongs to the driver,
// and has short names because they count against the message's size.
type envelope struct {
	Version int               `json:"guesthand"`
	ID      string            `json:"id,omitempty"`
	Job     string            `json:"job,omitempty"`
	Headers map[string]values `json:"headers,omitempty"`
	Text    *string           `json:"text,omitempty"`
	Base64  *string           `json:"base64,omitempty"`
	JSON    json.RawMessage   `json:"json,omitempty"`

	copying.Packed
	Death *death `json:"death,omitempty"`
}

// content is a message as it was received. If the body is not an envelope, e is empty and the body is the payload.
type content struct {
	e       envelope
	payload []byte
	raw     []byte // the body's bytes
	kind    string // the content type
	broken  bool   // it cannot be decoded, so it must stay as it is
}

var mark = []byte(`"guesthand"`)

// open decodes a received message. It always returns a content. The error is copying.ErrNewer, or says what could not
// be decoded.
func open(m *message) (*content, error) {
	c := &content{kind: m.Metadata.ContentType, raw: []byte(m.Body)}
	err := c.open(m.Body)
	c.broken = err != nil
	return c, err
}

// open decodes the body.
func (c *content) open(body string) error {
	c.payload = c.raw
	switch c.kind {
	case contentText, "":
	case contentJSON, contentBytes:
		b, err := base64.StdEncoding.DecodeString(body)
		// The documentation says base64, but the service also returns plain JSON. Some JSON, such as true or 1234,
		// is valid base64 as well, but does not decode to JSON.
		if c.kind == contentJSON && (err != nil || !json.Valid(b)) && json.Valid(c.raw) {
			break
		}
		if err != nil {
			return fmt.Errorf("body of content type %s: %w", c.kind, err)
		}
		c.raw, c.payload = b, b
	default:
		return fmt.Errorf("content type %q cannot be read outside Workers; send text, json or bytes", c.kind)
	}
	if !bytes.HasPrefix(bytes.TrimLeft(c.raw, " \t\r\n"), []byte("{")) || !bytes.Contains(c.raw, mark) {
		return nil
	}
	return c.unwrap()
}

// Headers implements copying.Content.
func (c *content) Headers() drivers.Header { return c.e.headers() }

// Payload implements copying.Content.
func (c *content) Payload() ([]byte, error) { return slices.Clone(c.payload), nil }

// Split implements copying.Splitter.
func (c *content) Split() ([]byte, func([]byte) copying.Content) {
	rest := content{e: c.e, kind: c.kind, broken: c.broken}
	n := len(c.raw)
	return slices.Concat(c.raw, c.payload), func(body []byte) copying.Content {
		whole := rest
		whole.raw = body[:n:n]
		whole.payload = body[n:]
		return &whole
	}
}

// unwrap decodes the envelope if the body is one.
func (c *content) unwrap() error {
	var e envelope
	err := json.Unmarshal(c.raw, &e)
	if err != nil || e.Version != envelopeVersion {
		switch version := versionOf(c.raw); {
		case version < 1:
			return nil // another program's JSON
		case version > envelopeVersion:
			return copying.ErrNewer
		}
	}
	if err != nil {
		return fmt.Errorf("envelope: %w", err)
	}
	payload, err := e.payload()
	if err != nil {
		return fmt.Errorf("envelope: %w", err)
	}
	c.e, c.payload = e, payload
	c.e.Text, c.e.Base64, c.e.JSON = nil, nil, nil
	return nil
}

// versionOf returns the version of an envelope, even if the rest cannot be decoded; 0 if the body is not an envelope.
func versionOf(body []byte) (version int) {
	var probe struct {
		Version json.RawMessage `json:"guesthand"`
	}
	if json.Unmarshal(body, &probe) != nil || json.Unmarshal(probe.Version, &version) != nil {
		return 0
	}
	return version
}

func (e *envelope) payload() ([]byte, error) {
	switch {
	case e.Base64 != nil:
		b, err := base64.StdEncoding.DecodeString(*e.Base64)
		return b, copying.Wrap(err, "base64")
	case e.Text != nil:
		return []byte(*e.Text), nil
	}
	return slices.Clone(e.JSON), nil
}

// pack encodes an envelope with its payload, as text or as base64, whichever is shorter. e does not change.
func (e envelope) pack(payload []byte) (string, error) {
	e.Version = envelopeVersion
	if len(payload) > 0 {
		if text, ok := plain(payload); ok {
			e.Text = &text
		} else {
			b := base64.StdEncoding.EncodeToString(payload)
			e.Base64 = &b
		}
	}
	b, err := marshal(e)
	return string(b), err
}

// plain returns the payload as text, and whether it is valid and as JSON not longer than base64.
func plain(payload []byte) (string, bool) {
	if !utf8.Valid(payload) {
		return "", false
	}
	escapes := 0
	for _, c := range payload {
		switch {
		case c == '"' || c == '\\' || c == '\n' || c == '\r' || c == '\t':
			escapes++
		case c < ' ':
			escapes += 5
		}
	}
	escapes += 3 * bytes.Count(payload, []byte("\u2028")) // encoding/json escapes these two
	escapes += 3 * bytes.Count(payload, []byte("\u2029"))
	return string(payload), escapes <= len(payload)/3
}

// marshal is json.Marshal without escapes that only HTML needs.
func marshal(v any) ([]byte, error) {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(v); err != nil {
		return nil, err
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), nil
}

// headers returns the message's headers, with its id and job among them.
func (e *envelope) headers() drivers.Header {
	h := make(drivers.Header, len(e.Headers)+4)
	for name, v := range e.Headers {
		h[name] = slices.Clone([]string(v))
	}
	if e.ID != "" {
		h.Set(abi.HeaderID, e.ID)
	}
	if e.Job != "" {
		h.Set(abi.HeaderJob, e.Job)
	}
	return h
}

// setHeaders copies the headers except for id and job, which have fields of their own.
func (e *envelope) setHeaders(h drivers.Header) {
	e.Headers = make(map[string]values, len(h))
	for name, v := range h {
		if len(v) > 0 && !strings.EqualFold(name, abi.HeaderID) && !strings.EqualFold(name, abi.HeaderJob) {
			e.Headers[name] = slices.Clone(v)
		}
	}
}

// clone returns a copy whose headers may be changed.
func (e envelope) clone() envelope {
	e.Headers = maps.Clone(e.Headers)
	e.SetCarry(e.Carry())
	return e
}
