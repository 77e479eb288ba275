package sql

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5/pgproto3"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/guesthand/guesthand/host/internal/base/lazy"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/sql/statement"
)

// Records and journals store statements and results as JSON. Each value is stored under the name of its column, so that
// the setting `redact` can match it. A name may occur twice in an object. The host's own keys begin with $, so that
// `redact` does not match them. A value that has no text form is stored as {"$hex": its bytes}.

// notedResult is the JSON form of a result, as a tape stores it.
type notedResult struct {
	Tag  string            `json:"$tag,omitempty"`
	Rows []json.RawMessage `json:"$rows,omitempty"`
	// More is true if the portal at the server has further rows. It is never set in a journal.
	More bool `json:"$more,omitempty"`
	// Columns has one text for each column, of the form TYPE,SIZE,MODIFIER,TABLE,NUMBER,NAME.
	Columns *[]string `json:"$columns,omitempty"`
	Params  []uint32  `json:"$parameters,omitempty"`
	// Copy has the data of a COPY TO, under a key that anyOf has made. Begins is the body of the CopyOutResponse.
	Copy   map[string][]json.RawMessage `json:"$copy,omitempty"`
	Begins []byte                       `json:"$begins,omitempty"`
	// Error is the server's error, and Aside has the notices and parameter changes that the server has sent. Each
	// protocol message is stored as its kind, followed by the zero-terminated texts of its body.
	Error []string   `json:"$error,omitempty"`
	Aside [][]string `json:"$aside,omitempty"`
	// Detail has the detail field of the error, under a key that names the columns whose values it shows; see
	// notedDetail.
	Detail map[string]string `json:"$detail,omitempty"`
}

// note returns the shape of a statement, which is its text with placeholders, and its values as JSON.
func (cmd *command) note() (shape string, values []byte) {
	b := []byte{'{'}
	others := []byte{'['}
	add := func(to []byte, v statement.Value) []byte {
		switch i := v.Param - 1; {
		case i < 0:
			return appendValue(to, 0, asText, []byte(v.Constant))
		case i < len(cmd.bind.Parameters):
			return appendValue(to, cmd.typeOf(i), formatOf(cmd.bind.ParameterFormatCodes, i), cmd.bind.Parameters[i])
		}
		return append(to, "null"...)
	}
	shape = cmd.Shape(func(v statement.Value) {
		switch {
		case len(b)+len(others) > maxNotedValues:
		case v.Column != "":
			b = add(appendKey(b, v.Column), v)
		default:
			others = append(add(others, v), ',')
		}
	})
	if cmd.Kind == statement.CopyIn && !cmd.copy.large {
		others = append(appendValue(others, 0, asText, cmd.copy.whole()), ',')
	}
	if n := len(others) - 1; n > 0 {
		b = append(append(appendKey(b, anyOf(cmd.Names())), others[:n]...), ']')
	}
	if len(b) == 1 {
		return shape, nil
	}
	return shape, append(b, '}')
}

// maxNotedValues bounds the JSON of a statement's values, which could be huge if the statement uses one large parameter
// many times. No tape keeps that many bytes anyway.
const maxNotedValues = 64 << 20

// anyOf returns the JSON key for values that may belong to any of these columns. The setting `redact` matches each name
// in the key.
func anyOf(names []string) string { return "[" + strings.Join(names, "][") + "]" }

func appendKey(b []byte, name string) []byte {
	if b[len(b)-1] != '{' {
		b = append(b, ',')
	}
	return append(appendText(b, name), ':')
}

func appendText(b []byte, text string) []byte {
	buffer := bytes.NewBuffer(b)
	e := json.NewEncoder(buffer)
	e.SetEscapeHTML(false)
	_ = e.Encode(text) // encoding a string cannot fail, and neither can writing to a buffer
	return buffer.Bytes()[:buffer.Len()-1]
}

func appendValue(b []byte, oid uint32, format int16, value []byte) []byte {
	if value == nil {
		return append(b, "null"...)
	}
	if text, ok := textOf(oid, format, value); ok {
		return appendText(b, text)
	}
	return append(hex.AppendEncode(append(b, `{"$hex":"`...), value), `"}`...)
}

var jsonNumber = lazy.Regexp(`^"-?(0|[1-9]\d*)(\.\d+)?"$`)

// appendColumn is like appendValue, for a column of a result row. It writes numbers and booleans without quotes, so
// that they keep their type when they are redacted.
func appendColumn(b []byte, f pgproto3.FieldDescription, value []byte) []byte {
	from := len(b)
	b = appendValue(b, f.DataTypeOID, f.Format, value)
	switch text := b[from:]; f.DataTypeOID {
	case pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID, pgtype.Float4OID, pgtype.Float8OID, pgtype.NumericOID:
		if jsonNumber.Match(text) {
			return append(b[:from], text[1:len(text)-1]...)
		}
	case pgtype.BoolOID:
		if value != nil && text[0] == '"' {
			return strconv.AppendBool(b[:from], text[1] == 't')
		}
	}
	return b
}

func textsOf(kind byte, body []byte) []string {
	return append([]string{string(kind)}, strings.Split(strings.TrimSuffix(string(body), "\x00"), "\x00")...)
}

func messageOf(texts []string) ([]byte, error) {
	if len(texts) == 0 || len(texts[0]) != 1 {
		return nil, errors.New("a message has no kind")
	}
	return frame(nil, texts[0][0], []byte(strings.Join(texts[1:], "\x00")+"\x00")), nil
}

// note returns a result as JSON.
func (r *result) note(cmd *command) []byte {
	n := notedResult{Tag: r.tag, More: r.suspended, Params: r.params}
	if r.table {
		n.Columns = &[]string{}
	}
	for _, f := range r.fields {
		*n.Columns = append(*n.Columns, fmt.Sprintf("%d,%d,%d,%d,%d,%s", f.DataTypeOID, f.DataTypeSize, f.TypeModifier, f.TableOID,
			f.TableAttributeNumber, f.Name))
	}
	var copied []json.RawMessage
	for rest := r.rows; len(rest) > 0; {
		var kind byte
		var body []byte
		kind, body, rest = split(rest)
		switch kind {
		case 'D':
			n.Rows = append(n.Rows, r.noteRow(body))
		case 'H':
			n.Begins = body
		case 'd':
			copied = append(copied, appendValue(nil, 0, asText, body))
		}
	}
	if n.Begins != nil {
		n.Copy = map[string][]json.RawMessage{anyOf(cmd.Names()): copied}
	}
	for rest := r.notices; len(rest) > 0; {
		kind, body, after := split(rest)
		n.Aside = append(n.Aside, textsOf(kind, body))
		rest = after
	}
	if r.err != nil {
		e := *r.err
		n.Detail = notedDetail(e.Detail)
		e.Detail = ""
		kind, body, _ := split(put(nil, &e))
		n.Error = textsOf(kind, body)
	}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	if e.SetEscapeHTML(false); e.Encode(n) != nil {
		panic("a result is not JSON")
	}
	return bytes.TrimSpace(b.Bytes())
}

var keyColumns = lazy.Regexp(`^Key \((.*?)\)=`)

// notedDetail returns the detail of an error under a key that names the columns whose values it shows, so that the
// setting `redact` can match them. The values of a whole failing row are left out, because the server does not name
// their columns.
func notedDetail(detail string) map[string]string {
	switch key := keyColumns.FindStringSubmatch(detail); {
	case detail == "":
		return nil
	case key != nil:
		return map[string]string{anyOf(statement.Parse("key " + key[1]).Names()): detail}
	case strings.HasPrefix(detail, "Failing row contains "):
		detail = "Failing row contains (…)."
	}
	return map[string]string{"$": detail}
}

func (r *result) noteRow(body []byte) []byte {
	var row pgproto3.DataRow
	if err := row.Decode(body); err != nil || len(row.Values) != len(r.fields) {
		panic("the server's row does not fit its columns")
	}
	b := []byte{'{'}
	for i, f := range r.fields {
		b = appendColumn(appendKey(b, string(f.Name)), f, row.Values[i])
	}
	return append(b, '}')
}

// noted decodes the JSON result in an exchange. It returns the values in the text or binary formats that the command
// asks for.
func noted(cmd *command, x *capability.Exchange) *result {
	switch {
	case x.Err != nil:
		return &result{err: failure(codeNoConnection, "%v", x.Err)}
	case len(x.Answer.Body) == 0:
		return placeholderResult(cmd)
	}
	r, err := resultOf(cmd, x.Answer.Body)
	if err != nil {
		return &result{err: failure(codeNoData, "the noted answer cannot be read: %v", err)}
	}
	return r
}

// placeholderResult answers a statement of a replay that the recorded run did not have. A write seems to succeed, so
// that `guesthand compare` can see what the handler does next. A query gets an error.
func placeholderResult(cmd *command) *result {
	rows := cmd.Returns || cmd.Reads || cmd.Verb == "SELECT" || cmd.Verb == "WITH"
	switch {
	case cmd.describe:
		return &result{params: append(cmd.types[:len(cmd.types):len(cmd.types)], make([]uint32, max(0, cmd.Params-len(cmd.types)))...)}
	case rows:
		return &result{err: failure(codeNoData, "the recorded run did not ask for this")}
	case cmd.Verb == "INSERT":
		return &result{tag: "INSERT 0 1"}
	case cmd.Verb == "UPDATE", cmd.Verb == "DELETE", cmd.Verb == "MERGE", cmd.Verb == "COPY":
		return &result{tag: cmd.Verb + " 1"}
	}
	return &result{tag: cmd.Verb}
}

func resultOf(cmd *command, text []byte) (*result, error) {
	var n notedResult
	if err := json.Unmarshal(text, &n); err != nil {
		return nil, err
	}
	r := &result{tag: n.Tag, suspended: n.More, params: n.Params, table: n.Columns != nil}
	if r.table {
		for i, column := range *n.Columns {
			f := pgproto3.FieldDescription{Format: formatOf(cmd.bind.ResultFormatCodes, i)}
			_, err := fmt.Sscanf(column, "%d,%d,%d,%d,%d,", &f.DataTypeOID, &f.DataTypeSize, &f.TypeModifier, &f.TableOID, &f.TableAttributeNumber)
			if err != nil {
				return nil, fmt.Errorf("column %q: %w", column, err)
			}
			f.Name = []byte(strings.SplitN(column, ",", 6)[5])
			r.fields = append(r.fields, f)
		}
	}
	for _, row := range n.Rows {
		if err := r.addRow(row); err != nil {
			return nil, err
		}
	}
	if err := r.addCopy(&n); err != nil {
		return nil, err
	}
	for _, texts := range n.Aside {
		m, err := messageOf(texts)
		if err != nil {
			return nil, err
		}
		r.notices = append(r.notices, m...)
	}
	if n.Error == nil {
		return r, nil
	}
	m, err := messageOf(n.Error)
	if r.err = new(pgproto3.ErrorResponse); err == nil {
		err = r.err.Decode(m[5:])
	}
	for _, detail := range n.Detail {
		r.err.Detail = detail
	}
	return r, err
}

func (r *result) addRow(object []byte) error {
	d := json.NewDecoder(bytes.NewReader(object))
	if _, err := d.Token(); err != nil {
		return err
	}
	row := pgproto3.DataRow{Values: make([][]byte, len(r.fields))}
	for i, f := range r.fields {
		var value json.RawMessage
		_, err := d.Token()
		if err == nil {
			err = d.Decode(&value)
		}
		if err == nil {
			row.Values[i], err = bytesIn(value, f.DataTypeOID, f.Format)
		}
		if err != nil {
			return fmt.Errorf("column %s: %w", f.Name, err)
		}
	}
	r.rows = put(r.rows, &row)
	return nil
}

func (r *result) addCopy(n *notedResult) error {
	if n.Begins == nil {
		return nil
	}
	r.rows = frame(r.rows, 'H', n.Begins)
	for _, rows := range n.Copy {
		for _, row := range rows {
			data, err := bytesIn(row, 0, asText)
			if err != nil {
				return err
			}
			r.rows = frame(r.rows, 'd', data)
		}
	}
	if n.Error == nil {
		r.rows = frame(r.rows, 'c', nil)
	}
	return nil
}

// redacted is the text that package records puts in place of a redacted value.
const redacted = "redacted"

// bytesIn decodes a value that appendColumn has encoded, and returns it in the given wire format.
func bytesIn(value json.RawMessage, oid uint32, format int16) ([]byte, error) {
	text := string(value)
	switch value[0] {
	case 'n':
		return nil, nil
	case 't', 'f':
		text = text[:1]
	case '"':
		if err := json.Unmarshal(value, &text); err != nil {
			return nil, err
		}
	case '{':
		var raw struct {
			Hex *string `json:"$hex"`
		}
		if err := json.Unmarshal(value, &raw); err != nil {
			return nil, err
		}
		text = redacted
		if raw.Hex != nil {
			return hex.AppendDecode([]byte{}, []byte(*raw.Hex))
		}
	}
	if text == redacted {
		text = placeholder(oid, text)
	}
	b, ok := valueOf(oid, format, text)
	if !ok {
		return nil, fmt.Errorf("a value of type %d has no binary form", oid)
	}
	return b, nil
}
