package guestsql

import (
	"bytes"
	"encoding"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"time"
)

// The numbers of PostgreSQL's types that are not returned as text.
const (
	oidBool        = 16
	oidBytea       = 17
	oidInt8        = 20
	oidInt2        = 21
	oidInt4        = 23
	oidText        = 25
	oidJSON        = 114
	oidFloat4      = 700
	oidFloat8      = 701
	oidDate        = 1082
	oidTimestamp   = 1114
	oidTimestamptz = 1184
	oidJSONB       = 3802
)

// elementTypes has the type of an array's elements, by the array's type.
var elementTypes = map[uint32]uint32{
	1000: oidBool, 1001: oidBytea, 1005: oidInt2, 1007: oidInt4, 1016: oidInt8, 1021: oidFloat4, 1022: oidFloat8,
	199: oidJSON, 3807: oidJSONB, 1182: oidDate, 1115: oidTimestamp, 1185: oidTimestamptz,
	1003: oidText, 1009: oidText, 1014: oidText, 1015: oidText, // name, text, char and varchar
	1231: oidText, 2951: oidText, // numeric and uuid
}

// natural returns a field as the type that the package's comment lists.
func natural(oid uint32, field []byte) (any, error) {
	if field == nil {
		return nil, nil
	}
	switch oid {
	case oidBool:
		return strconv.ParseBool(string(field))
	case oidInt2, oidInt4, oidInt8:
		return strconv.ParseInt(string(field), 10, 64)
	case oidFloat4, oidFloat8:
		return strconv.ParseFloat(string(field), 64)
	case oidBytea:
		return fieldBytes(oid, field)
	case oidJSON, oidJSONB:
		return json.RawMessage(field), nil
	case oidDate, oidTimestamp, oidTimestamptz:
		if t, ok := parseTime(string(field)); ok {
			return t, nil
		}
	}
	if _, isArray := elementTypes[oid]; isArray {
		var elements []any
		err := scanArray(oid, field, reflect.ValueOf(&elements).Elem())
		return elements, err
	}
	return string(field), nil
}

func fieldBytes(oid uint32, field []byte) ([]byte, error) {
	if oid != oidBytea {
		return field, nil
	}
	digits, ok := bytes.CutPrefix(field, []byte(`\x`))
	if !ok {
		return nil, errors.New("the setting bytea_output must be hex")
	}
	return hex.AppendDecode([]byte{}, digits)
}

// parseTime fails for infinity, and for years before 1 or after 9999.
func parseTime(text string) (t time.Time, ok bool) {
	const day = "2006-01-02"
	const clock = day + " 15:04:05"
	for _, layout := range [...]string{clock + "-07", clock, day, clock + "-07:00", clock + "-07:00:00"} {
		if t, err := time.ParseInLocation(layout, text, time.UTC); err == nil {
			return t.UTC(), true
		}
	}
	return time.Time{}, false
}

// scan stores a field through the pointer target.
func scan(oid uint32, field []byte, target any) error {
	pointer := reflect.ValueOf(target)
	if pointer.Kind() != reflect.Pointer || pointer.IsNil() {
		return fmt.Errorf("the target is of type %T; pass the address of a variable", target)
	}
	v := pointer.Elem()
	switch own := target.(type) {
	case *any:
		value, err := natural(oid, field)
		*own = value
		return err
	case interface{ Scan(any) error }:
		return scanOwn(oid, field, own.Scan)
	}
	switch kind := v.Kind(); {
	case field == nil && (kind == reflect.Pointer || kind == reflect.Slice || kind == reflect.Map):
		v.SetZero()
		return nil
	case field == nil:
		return fmt.Errorf("NULL does not fit into %s; scan into a variable of type *%[1]s", v.Type())
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return scan(oid, field, v.Interface())
	case (oid == oidJSON || oid == oidJSONB) && kind != reflect.String && !isBytes(v):
		v.SetZero() // Unmarshal would keep parts of the last row
		return json.Unmarshal(field, target)
	case oid == oidBytea && kind == reflect.String:
		b, err := fieldBytes(oid, field)
		v.SetString(string(b))
		return err
	}
	switch own := target.(type) {
	case *time.Time:
		t, ok := parseTime(string(field))
		*own = t
		return misfit(ok, field, v)
	case encoding.TextUnmarshaler:
		return own.UnmarshalText(field)
	}
	return scanKind(oid, field, v)
}

// scanOwn calls a Scan method with one of the types that database/sql passes.
func scanOwn(oid uint32, field []byte, method func(any) error) error {
	if _, isArray := elementTypes[oid]; field != nil && (isArray || oid == oidJSON || oid == oidJSONB) {
		return method(field)
	}
	value, err := natural(oid, field)
	if err != nil {
		return err
	}
	return method(value)
}

func isBytes(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() == reflect.Uint8
}

func scanKind(oid uint32, field []byte, v reflect.Value) error {
	var err error
	switch kind := v.Kind(); {
	case kind == reflect.String:
		v.SetString(string(field))
	case kind == reflect.Bool:
		var b bool
		b, err = strconv.ParseBool(string(field))
		v.SetBool(b)
	case v.CanInt():
		var n int64
		n, err = strconv.ParseInt(string(field), 10, v.Type().Bits())
		v.SetInt(n)
	case v.CanUint():
		var n uint64
		n, err = strconv.ParseUint(string(field), 10, v.Type().Bits())
		v.SetUint(n)
	case v.CanFloat():
		var f float64
		f, err = strconv.ParseFloat(string(field), v.Type().Bits())
		v.SetFloat(f)
	case isBytes(v):
		b, err := fieldBytes(oid, field)
		v.SetBytes(b)
		return err
	case kind == reflect.Slice:
		return scanArray(oid, field, v)
	default:
		return misfit(false, field, v)
	}
	return misfit(err == nil, field, v)
}

// misfit returns nil if the field fits.
func misfit(fits bool, field []byte, v reflect.Value) error {
	if fits {
		return nil
	}
	return fmt.Errorf("%.40q does not fit into %s", field, v.Type())
}

// scanArray stores an array in the slice v. Each dimension is a level of slices.
func scanArray(oid uint32, field []byte, v reflect.Value) error {
	elements, ok := splitArray(field)
	if !ok {
		return misfit(false, field, v)
	}
	v.Set(reflect.MakeSlice(v.Type(), len(elements), len(elements)))
	for i, e := range elements {
		elementType := elementTypes[oid]
		if e.array {
			elementType = oid
		}
		if err := scan(elementType, e.field, v.Index(i).Addr().Interface()); err != nil {
			return err
		}
	}
	return nil
}
