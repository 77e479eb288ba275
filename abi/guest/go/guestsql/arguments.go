package guestsql

import (
	"database/sql/driver"
	"encoding"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"time"
)

// parameter is an argument as the database reads it.
type parameter struct {
	text   string
	null   bool
	binary bool // text holds bytes. So they are right for a column of bytea, and for one of text.
	array  bool
}

// maxDepth ends the way through a value that contains itself.
const maxDepth = 32

// encode converts an argument. The usual types need no reflection, which each message would have to warm up again.
func encode(arg any, depth int) (parameter, error) {
	switch v := arg.(type) {
	case nil:
		return parameter{null: true}, nil
	case string:
		return parameter{text: v}, nil
	case int:
		return parameter{text: strconv.Itoa(v)}, nil
	case int64:
		return parameter{text: strconv.FormatInt(v, 10)}, nil
	case json.RawMessage:
		return parameter{text: string(v), null: v == nil}, nil
	case time.Time:
		return parameter{text: v.Format("2006-01-02 15:04:05.999999999-07:00:00")}, nil
	case time.Duration:
		return parameter{text: strconv.FormatInt(v.Microseconds(), 10) + " microseconds"}, nil
	}
	if depth > maxDepth {
		return parameter{}, errors.New("the value contains itself, or is nested too deeply")
	}
	return encodeOther(arg, depth+1)
}

func encodeOther(arg any, depth int) (parameter, error) {
	v := reflect.ValueOf(arg)
	if v.Kind() == reflect.Pointer && v.IsNil() {
		return parameter{null: true}, nil
	}
	switch own := arg.(type) {
	case *time.Time:
		return encode(*own, depth)
	case driver.Valuer:
		value, err := own.Value()
		if err != nil {
			return parameter{}, err
		}
		return encode(value, depth)
	case encoding.TextMarshaler:
		text, err := own.MarshalText()
		return parameter{text: string(text)}, err
	}
	return encodeKind(v, depth)
}

func encodeKind(v reflect.Value, depth int) (parameter, error) {
	switch kind := v.Kind(); {
	case kind == reflect.String:
		return parameter{text: v.String()}, nil
	case kind == reflect.Bool:
		return parameter{text: strconv.FormatBool(v.Bool())}, nil
	case v.CanInt():
		return parameter{text: strconv.FormatInt(v.Int(), 10)}, nil
	case v.CanUint():
		return parameter{text: strconv.FormatUint(v.Uint(), 10)}, nil
	case v.CanFloat():
		return parameter{text: strconv.FormatFloat(v.Float(), 'f', -1, v.Type().Bits())}, nil
	case kind == reflect.Pointer:
		return encode(v.Elem().Interface(), depth)
	case (kind == reflect.Slice || kind == reflect.Map) && v.IsNil():
		return parameter{null: true}, nil
	case (kind == reflect.Slice || kind == reflect.Array) && v.Type().Elem().Kind() == reflect.Uint8:
		own := reflect.New(v.Type()).Elem() // Bytes needs an array that has an address
		own.Set(v)
		return parameter{text: string(own.Bytes()), binary: true}, nil
	case kind == reflect.Slice || kind == reflect.Array:
		return encodeArray(v, depth)
	case kind == reflect.Map || kind == reflect.Struct:
		text, err := json.Marshal(v.Interface())
		return parameter{text: string(text)}, err
	}
	return parameter{}, fmt.Errorf("cannot send a value of type %s", v.Type())
}

func encodeArray(v reflect.Value, depth int) (parameter, error) {
	elements := make([]string, v.Len())
	for i := range elements {
		e, err := encode(v.Index(i).Interface(), depth)
		switch {
		case err != nil:
			return parameter{}, err
		case e.null:
			elements[i] = "NULL"
		case e.array:
			elements[i] = e.text
		case e.binary:
			elements[i] = `"\\x` + hex.EncodeToString([]byte(e.text)) + `"`
		default:
			elements[i] = `"` + strings.ReplaceAll(strings.ReplaceAll(e.text, `\`, `\\`), `"`, `\"`) + `"`
		}
	}
	return parameter{text: "{" + strings.Join(elements, ",") + "}", array: true}, nil
}
