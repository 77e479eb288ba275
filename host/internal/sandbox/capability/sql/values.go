package sql

import (
	"bytes"
	"strings"
	"sync"
	"unicode/utf8"

	"github.com/jackc/pgx/v5/pgtype"
)

// Drivers choose between a text format and a binary format for each value. Tapes store the text format, because people
// read tapes, and the setting `redact` searches them.

// codecs is a pool of *pgtype.Map, because a Map is not safe for concurrent use.
var codecs = sync.Pool{New: func() any { return pgtype.NewMap() }}

// maxConverted is the size of the largest value that is decoded, in bytes.
const maxConverted = 64 << 10

// textual reports whether the text format and the binary format of a type are the same. User-defined types are assumed
// to be enums, for which that is true.
func textual(oid uint32) bool {
	switch oid {
	case 0, pgtype.TextOID, pgtype.VarcharOID, pgtype.BPCharOID, pgtype.NameOID, pgtype.JSONOID, pgtype.XMLOID, pgtype.UnknownOID:
		return true
	}
	return oid >= firstUserType
}

const firstUserType = 16384

// jsonbVersion is the byte that precedes the JSON text in the binary format of jsonb.
const jsonbVersion = "\x01"

// textOf returns a value in its text format. ok is true only if valueOf would turn the text back into exactly the same
// bytes.
func textOf(oid uint32, format int16, value []byte) (text string, ok bool) {
	switch {
	case format == asText, textual(oid):
		return string(value), utf8.Valid(value) && bytes.IndexByte(value, 0) < 0
	case oid == pgtype.JSONBOID:
		text, ok = strings.CutPrefix(string(value), jsonbVersion)
		return text, ok && utf8.ValidString(text)
	}
	converted, ok := convert(oid, value, asBinary, asText)
	if !ok || !utf8.Valid(converted) {
		return "", false
	}
	back, ok := convert(oid, converted, asText, asBinary)
	return string(converted), ok && bytes.Equal(back, value)
}

// valueOf converts a value from its text format to the given format. It is the inverse of textOf.
func valueOf(oid uint32, format int16, text string) (value []byte, ok bool) {
	switch {
	case format == asText, textual(oid):
		return append([]byte{}, text...), true
	case oid == pgtype.JSONBOID:
		return []byte(jsonbVersion + text), true
	}
	return convert(oid, []byte(text), asText, asBinary)
}

func convert(oid uint32, value []byte, from, to int16) (converted []byte, ok bool) {
	m := codecs.Get().(*pgtype.Map)
	defer codecs.Put(m)
	t, ok := m.TypeForOID(oid)
	if !ok || len(value) > maxConverted || from == asBinary && !small(t, value) {
		return nil, false
	}
	err := safely(func() error {
		v, err := t.Codec.DecodeValue(m, oid, from, value)
		if err == nil {
			converted, err = m.Encode(oid, to, v, []byte{})
		}
		return err
	})
	return converted, err == nil && converted != nil
}

// small reports whether decoding a binary value takes little time and memory, whatever the guest has written into it.
func small(t *pgtype.Type, value []byte) bool {
	switch c := t.Codec.(type) {
	case *pgtype.ArrayCodec: // Accept an empty array, or one dimension with fewer than 65,536 elements.
		return len(value) == 12 && value[3] == 0 && bytes.Equal(value[:3], []byte{0, 0, 0}) ||
			len(value) >= 20 && bytes.Equal(value[:4], []byte{0, 0, 0, 1}) && value[12] == 0 && value[13] == 0 && plain(c.ElementType)
	case pgtype.NumericCodec: // Accept only a weight and a scale that fit into one byte.
		return len(value) >= 8 && len(value) < 256 && (value[2] == 0 || value[2] == 0xff) && value[6] == 0
	}
	return plain(t)
}

// plain reports whether a type's binary values contain no counts or exponents, which could make decoding expensive.
func plain(t *pgtype.Type) bool {
	switch t.OID {
	case pgtype.BoolOID, pgtype.ByteaOID, pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID, pgtype.OIDOID, pgtype.Float4OID, pgtype.Float8OID,
		pgtype.TextOID, pgtype.VarcharOID, pgtype.BPCharOID, pgtype.UUIDOID, pgtype.InetOID, pgtype.CIDROID,
		pgtype.DateOID, pgtype.TimeOID, pgtype.TimestampOID, pgtype.TimestamptzOID, pgtype.IntervalOID:
		return true
	}
	return false
}

// placeholder returns a valid text of the given type, which replaces a redacted value so that a driver can still parse
// it.
func placeholder(oid uint32, redacted string) string {
	switch oid {
	case pgtype.JSONOID, pgtype.JSONBOID:
		return "{}"
	case pgtype.BoolOID:
		return "f"
	case pgtype.Int2OID, pgtype.Int4OID, pgtype.Int8OID, pgtype.OIDOID, pgtype.Float4OID, pgtype.Float8OID, pgtype.NumericOID:
		return "0"
	case pgtype.ByteaOID:
		return `\x`
	case pgtype.UUIDOID:
		return "00000000-0000-0000-0000-000000000000"
	case pgtype.InetOID, pgtype.CIDROID:
		return "0.0.0.0/32"
	case pgtype.DateOID:
		return "1970-01-01"
	case pgtype.TimestampOID:
		return "1970-01-01 00:00:00"
	case pgtype.TimestamptzOID:
		return "1970-01-01 00:00:00+00"
	case pgtype.TimeOID, pgtype.IntervalOID:
		return "00:00:00"
	}
	m := codecs.Get().(*pgtype.Map)
	defer codecs.Put(m)
	if t, ok := m.TypeForOID(oid); ok {
		if _, array := t.Codec.(*pgtype.ArrayCodec); array {
			return "{}"
		}
	}
	return redacted
}
