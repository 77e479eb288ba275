package sqsdriver

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/copying"
)

const (
	// HeaderGroup is the header for a message's group, SQS's MessageGroupId.
	HeaderGroup = "Sqs-Message-Group-Id"

	attributePacked   = "Guesthand-Packed"
	attributeEncoding = "Guesthand-Encoding"
	// headerUnreadable is the header that keeps a packed attribute if it cannot be read.
	headerUnreadable = "Guesthand-Unreadable"

	encodingBase64 = "base64"
	encodingEmpty  = "empty"
	emptyBody      = "-"
)

const (
	packedVersion = 1
	// attributesMax is how many attributes SQS accepts on a message.
	attributesMax = 10
	// reserve is how many bytes Send leaves free for counts, state, errors and the reason of a death, so that every
	// message that we send can be copied.
	reserve = 16 << 10
)

// packed is the content of the attribute Guesthand-Packed: all that has no attribute of its own. The names are short
// because they count against the message's size.
type packed struct {
	V int `json:"v"`
	copying.Packed

	ID      string              `json:"id,omitempty"` // SQS's id of the first copy, if the message names none
	Headers map[string][]string `json:"h,omitempty"`  // headers that no attribute can hold
	Attrs   map[string]attr     `json:"a,omitempty"`  // attributes beyond the tenth
	Death   *death              `json:"death,omitempty"`
}

// attr is an attribute inside the packed one.
type attr struct {
	Type  string `json:"t"`
	Text  string `json:"s,omitempty"`
	Bytes []byte `json:"b,omitempty"`
}

// text returns the attribute's value, or "" if there is nothing to pack.
func (p packed) text() (string, error) {
	p.V = 0
	b, err := json.Marshal(p)
	if err != nil {
		return "", err
	}
	if string(b) == `{"v":0}` {
		return "", nil
	}
	p.V = packedVersion
	if b, err = json.Marshal(p); err != nil {
		return "", err
	}
	// JSON allows these two characters, but SQS refuses them because XML does not have them.
	return strings.NewReplacer("\ufffe", `\ufffe`, "\uffff", `\uffff`).Replace(string(b)), nil
}

// attributes are a message's attributes by name.
type attributes map[string]types.MessageAttributeValue

func textAttribute(s string) types.MessageAttributeValue {
	return types.MessageAttributeValue{DataType: aws.String("String"), StringValue: aws.String(s)}
}

// size returns the bytes that SQS counts for the attributes: name, type and value.
func (a attributes) size() int {
	n := 0
	for name, v := range a {
		n += len(name) + len(aws.ToString(v.DataType)) + len(aws.ToString(v.StringValue)) + len(v.BinaryValue)
	}
	return n
}

// envelope is a message in SQS's form, with the packed attribute decoded.
type envelope struct {
	body  string
	attrs attributes // without the packed one
	p     packed
	group string // MessageGroupId
	trace string // AWSTraceHeader
	// system has SQS's own attributes of a received message.
	system map[string]string
	// broken: the packed attribute could not be read.
	broken bool
}

// clone returns a copy whose maps may be changed.
func (e *envelope) clone() *envelope {
	c := *e
	c.attrs = maps.Clone(e.attrs)
	if c.attrs == nil {
		c.attrs = attributes{}
	}
	c.p.Headers, c.p.Attrs = maps.Clone(e.p.Headers), maps.Clone(e.p.Attrs)
	return &c
}

// pack returns the attributes to send, at most ten. If there are more, or anything else to pack, one of them is the
// packed attribute. e does not change.
func (e *envelope) pack() (attributes, error) {
	out, p := maps.Clone(e.attrs), e.p
	if out == nil {
		out = attributes{}
	}
	text, err := p.text()
	if err != nil {
		return nil, err
	}
	if text != "" && len(out) >= attributesMax || len(out) > attributesMax {
		p.Attrs = maps.Clone(p.Attrs)
		if p.Attrs == nil {
			p.Attrs = map[string]attr{}
		}
		for _, name := range packingOrder(out)[attributesMax-1:] {
			v := out[name]
			p.Attrs[name] = attr{Type: aws.ToString(v.DataType), Text: aws.ToString(v.StringValue), Bytes: v.BinaryValue}
			delete(out, name)
		}
		if text, err = p.text(); err != nil {
			return nil, err
		}
	}
	if text != "" {
		out[attributePacked] = textAttribute(text)
	}
	return out, nil
}

// packingOrder sorts the names of attributes by importance; the last ones are packed first. The body's encoding comes
// first, then job and id, traceparent, the producer's attributes, and our others.
func packingOrder(a attributes) []string {
	rank := func(name string) int {
		switch {
		case name == attributeEncoding:
			return 0
		case strings.EqualFold(name, abi.HeaderJob), strings.EqualFold(name, abi.HeaderID):
			return 1
		case strings.EqualFold(name, abi.HeaderTraceparent):
			return 2
		case hasFoldedPrefix(name, abi.HeaderPrefix):
			return 4
		}
		return 3
	}
	names := slices.Sorted(maps.Keys(a))
	slices.SortStableFunc(names, func(x, y string) int { return rank(x) - rank(y) })
	return names
}

// open decodes a received message. It always returns an envelope. The error is copying.ErrNewer, or says what could not
// be decoded.
func open(m *types.Message) (*envelope, error) {
	e := &envelope{
		body: aws.ToString(m.Body), attrs: attributes{}, system: m.Attributes,
		group: m.Attributes[string(types.MessageSystemAttributeNameMessageGroupId)],
		trace: m.Attributes[string(types.MessageSystemAttributeNameAWSTraceHeader)],
	}
	for name, v := range m.MessageAttributes {
		if name != attributePacked {
			e.attrs[name] = v
		}
	}
	raw, ok := m.MessageAttributes[attributePacked]
	if !ok {
		return e, nil
	}
	text := aws.ToString(raw.StringValue)
	if err := json.Unmarshal([]byte(text), &e.p); err != nil {
		if e.p.V > packedVersion {
			return e, copying.ErrNewer
		}
		e.p, e.broken = packed{Headers: map[string][]string{headerUnreadable: {text}}}, true
		return e, fmt.Errorf("attribute %s: %w", attributePacked, err)
	}
	if e.p.V > packedVersion {
		return e, copying.ErrNewer
	}
	for name, v := range e.p.Attrs {
		a := types.MessageAttributeValue{DataType: aws.String(v.Type)}
		if strings.HasPrefix(v.Type, "Binary") {
			a.BinaryValue = v.Bytes
		} else {
			a.StringValue = aws.String(v.Text)
		}
		e.attrs[name] = a
	}
	e.p.Attrs = nil
	return e, nil
}

// Headers implements copying.Content.
func (e *envelope) Headers() drivers.Header {
	h := make(drivers.Header, len(e.attrs)+len(e.p.Headers)+1)
	for name, v := range e.attrs {
		if name != attributeEncoding {
			h[name] = valuesOf(v)
		}
	}
	for name, values := range e.p.Headers {
		h[name] = slices.Clone(values)
	}
	if e.group != "" {
		h[HeaderGroup] = []string{e.group}
	}
	if text := e.details(); text != "" {
		h[headerDetails] = []string{text}
	}
	return h
}

const arrayType = "String.Array"

func valuesOf(v types.MessageAttributeValue) []string {
	if v.StringValue == nil {
		return []string{base64.StdEncoding.EncodeToString(v.BinaryValue)}
	}
	if aws.ToString(v.DataType) == arrayType {
		var values []string
		if json.Unmarshal([]byte(*v.StringValue), &values) == nil && len(values) > 0 {
			return values
		}
	}
	return []string{*v.StringValue}
}

// setHeader makes a header an attribute. If SQS does not accept its name or value, the header is packed.
func (e *envelope) setHeader(name string, values []string) error {
	if len(values) == 0 {
		return nil
	}
	value := types.MessageAttributeValue{}
	if len(values) == 1 {
		value = textAttribute(values[0])
	} else {
		b, err := json.Marshal(values)
		if err != nil {
			return err
		}
		value.DataType, value.StringValue = aws.String(arrayType), aws.String(string(b))
	}
	if legalName(name) && *value.StringValue != "" && !slices.ContainsFunc(values, notXML) {
		e.attrs[name] = value
		return nil
	}
	if e.p.Headers == nil {
		e.p.Headers = map[string][]string{}
	}
	e.p.Headers[name] = slices.Clone(values)
	return nil
}

// legalName reports whether SQS accepts the name for an attribute.
func legalName(name string) bool {
	if name == "" || len(name) > 256 || hasFoldedPrefix(name, "AWS.") || hasFoldedPrefix(name, "Amazon.") ||
		name[0] == '.' || name[len(name)-1] == '.' || strings.Contains(name, "..") {
		return false
	}
	for i := range len(name) {
		c := name[i]
		if !(c >= 'a' && c <= 'z' || c >= 'A' && c <= 'Z' || c >= '0' && c <= '9' || c == '_' || c == '-' || c == '.') {
			return false
		}
	}
	return true
}

func hasFoldedPrefix(s, prefix string) bool {
	return len(s) >= len(prefix) && strings.EqualFold(s[:len(prefix)], prefix)
}

// notXML reports whether s has characters that XML, and so a message of SQS, cannot hold.
func notXML(s string) bool {
	if !utf8.ValidString(s) {
		return true
	}
	return strings.ContainsFunc(s, func(r rune) bool {
		return r < ' ' && r != '\t' && r != '\n' && r != '\r' || r == 0xfffe || r == 0xffff
	})
}

// xmlText replaces the characters that a message cannot hold.
func xmlText(s string) string {
	return strings.Map(func(r rune) rune {
		if notXML(string(r)) {
			return utf8.RuneError
		}
		return r
	}, strings.ToValidUTF8(s, string(utf8.RuneError)))
}

// setPayload sets the body, in base64 if SQS cannot hold the bytes.
func (e *envelope) setPayload(p []byte) {
	switch {
	case len(p) == 0:
		e.body = emptyBody
		e.attrs[attributeEncoding] = textAttribute(encodingEmpty)
	case notXML(string(p)):
		e.body = base64.StdEncoding.EncodeToString(p)
		e.attrs[attributeEncoding] = textAttribute(encodingBase64)
	default:
		e.body = string(p)
		delete(e.attrs, attributeEncoding)
	}
}

// Payload implements copying.Content.
func (e *envelope) Payload() ([]byte, error) {
	if e.broken {
		return []byte(e.body), nil
	}
	return e.payload()
}

// Split implements copying.Splitter.
func (e *envelope) Split() ([]byte, func([]byte) copying.Content) {
	rest := *e
	rest.body = ""
	return []byte(e.body), func(body []byte) copying.Content {
		whole := rest
		whole.body = string(body)
		return &whole
	}
}

// payload returns the producer's bytes, or the raw body and an error.
func (e *envelope) payload() ([]byte, error) {
	v, ok := e.attrs[attributeEncoding]
	if !ok {
		return []byte(e.body), nil
	}
	switch encoding := aws.ToString(v.StringValue); encoding {
	case encodingEmpty:
		return nil, nil
	case encodingBase64:
		p, err := base64.StdEncoding.DecodeString(e.body)
		if err != nil {
			return []byte(e.body), fmt.Errorf("body: %w", err)
		}
		return p, nil
	default:
		return []byte(e.body), fmt.Errorf("attribute %s: unknown encoding %q", attributeEncoding, encoding)
	}
}
