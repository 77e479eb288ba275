package guestsql

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf8"
)

// This file speaks version 3.0 of PostgreSQL's wire protocol.

// The messages that never change: Describe and Execute of the unnamed portal, and Sync.
const (
	describeMessage = "D\x00\x00\x00\x06P\x00"
	executeMessage  = "E\x00\x00\x00\x09\x00\x00\x00\x00\x00"
	syncMessage     = "S\x00\x00\x00\x04"
)

// encodeRequest returns the messages that run a statement.
func encodeRequest(statement string, args []any) ([]byte, error) {
	if strings.IndexByte(statement, 0) >= 0 {
		return nil, errors.New("the statement contains a zero byte; pass such data as a []byte argument")
	}
	if len(args) > math.MaxUint16 {
		return nil, fmt.Errorf("the statement has %d arguments, and may have 65535; pass a slice as one array", len(args))
	}
	b := make([]byte, 0, len(statement)+24*len(args)+64)
	b = append(b, "P....\x00"...)
	b = append(append(b, statement...), 0, 0, 0) // the server finds the types
	binary.BigEndian.PutUint32(b[1:], uint32(len(b)-1))

	bind := len(b)
	b = append(b, "B....\x00\x00"...)
	b = binary.BigEndian.AppendUint16(b, uint16(len(args)))
	formats := len(b)
	b = append(b, make([]byte, 2*len(args))...)
	b = binary.BigEndian.AppendUint16(b, uint16(len(args)))
	for i, arg := range args {
		v, err := encode(arg, 0)
		if err != nil {
			return nil, fmt.Errorf("argument $%d: %w", i+1, err)
		}
		size := uint32(len(v.text))
		if v.null {
			size = math.MaxUint32
		}
		// Other bytes mean the same to bytea as a text, and the type may be another one, whose binary format they are not.
		if v.binary && (!utf8.ValidString(v.text) || strings.ContainsAny(v.text, "\\\x00")) {
			b[formats+2*i+1] = 1
		}
		b = append(binary.BigEndian.AppendUint32(b, size), v.text...)
	}
	b = append(b, 0, 0) // results come as text
	binary.BigEndian.PutUint32(b[bind+1:], uint32(len(b)-bind-1))
	return append(b, describeMessage+executeMessage+syncMessage...), nil
}

var errCopy = errors.New("guestsql cannot COPY; use pgx with package guestdb")

// refuseCopy returns the messages that end a COPY FROM STDIN with an error.
func refuseCopy() []byte {
	why := errCopy.Error() + "\x00"
	return append(binary.BigEndian.AppendUint32([]byte{'f'}, uint32(4+len(why))), why+syncMessage...)
}

// decodeAnswer reads the messages that answer a request. The result points into answer.
func decodeAnswer(answer []byte) (*Result, error) {
	var result Result
	var columns []column
	for all := (reader{rest: answer}); len(all.rest) > 0; {
		kind := all.number(1)
		m := reader{rest: all.take(int(all.number(4)) - 4)}
		switch kind {
		case 'T':
			columns, result.Columns = m.columns()
		case 'D':
			result.Rows = append(result.Rows, Row{columns: columns, fields: m.fields(len(columns))})
		case 'C':
			result.Affected = affected(m.text())
		case 'E':
			return nil, m.failure()
		case 'G':
			return nil, errCopy
		case 'H':
			return nil, errors.New(errCopy.Error()) // COPY TO STDOUT has ended, so it needs no refusal
		}
		if all.short || m.short {
			return nil, fmt.Errorf("the host's message %q is cut off", rune(kind))
		}
	}
	return &result, nil
}

// affected returns the count at the end of a command's tag, or 0 if it has none.
func affected(tag string) int64 {
	n, err := strconv.ParseInt(tag[strings.LastIndexByte(tag, ' ')+1:], 10, 64)
	if err != nil {
		return 0
	}
	return n
}

// reader reads the parts of a message. Past its end it returns zero values, and sets short.
type reader struct {
	rest  []byte
	short bool
}

func (r *reader) take(n int) []byte {
	if n < 0 || n > len(r.rest) {
		r.rest, r.short = nil, true
		return nil
	}
	b := r.rest[:n:n]
	r.rest = r.rest[n:]
	return b
}

func (r *reader) number(size int) (n uint32) {
	for _, b := range r.take(size) {
		n = n<<8 | uint32(b)
	}
	return n
}

func (r *reader) text() string {
	b := r.take(bytes.IndexByte(r.rest, 0))
	r.take(1)
	return string(b)
}

func (r *reader) columns() ([]column, []string) {
	columns := make([]column, r.number(2))
	names := make([]string, len(columns))
	for i := range columns {
		names[i] = r.text()
		r.take(6) // the table and the column's number there
		columns[i] = column{name: names[i], oid: r.number(4)}
		r.take(8) // the type's size and modifier, and the format
	}
	return columns, names
}

func (r *reader) fields(count int) [][]byte {
	r.take(2) // the count
	fields := make([][]byte, count)
	for i := range fields {
		if size := int32(r.number(4)); size != -1 {
			fields[i] = r.take(int(size))
		}
	}
	return fields
}

func (r *reader) failure() *Error {
	e := &Error{}
	for {
		switch r.number(1) {
		case 0:
			return e
		case 'C':
			e.Code = r.text()
		case 'M':
			e.Message = r.text()
		case 'D':
			e.Detail = r.text()
		case 'n':
			e.Constraint = r.text()
		default:
			r.text()
		}
	}
}
