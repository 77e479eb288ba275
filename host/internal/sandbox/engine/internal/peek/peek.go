// Package peek finds out what wazero's API does not tell. Check it when wazero is upgraded.
package peek

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"sync/atomic"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
)

// stackField says where a type of function has its stack.
type stackField struct {
	of          reflect.Type
	index, size int // size is that of an element, or 0 if there is no stack
}

// lastField saves the search by name. Nearly all functions have one type, but an import that a module exports has another.
var lastField atomic.Pointer[stackField]

func findStack(t reflect.Type) *stackField {
	if t.Kind() == reflect.Pointer && t.Elem().Kind() == reflect.Struct {
		if field, ok := t.Elem().FieldByName("stack"); ok && len(field.Index) == 1 && field.Type.Kind() == reflect.Slice {
			return &stackField{t, field.Index[0], int(field.Type.Elem().Size())}
		}
	}
	return &stackField{of: t}
}

// StackSize is the size of the stack that a function's calls use, in bytes.
func StackSize(f api.Function) int {
	v := reflect.ValueOf(f)
	field := lastField.Load()
	if field == nil || field.of != v.Type() {
		field = findStack(v.Type())
		lastField.Store(field)
	}
	if field.size == 0 {
		return 0
	}
	return v.Elem().Field(field.index).Len() * field.size
}

// Interprets reports whether wazero interprets modules with this configuration. Only the type of a function
// shows it.
func Interprets(config wazero.RuntimeConfig) bool {
	ctx := context.Background()
	r := wazero.NewRuntimeWithConfig(ctx, config)
	defer r.Close(ctx)
	const module = "\x00asm\x01\x00\x00\x00" + // one function, exported as f
		"\x01\x04\x01\x60\x00\x00" + "\x03\x02\x01\x00" + "\x07\x05\x01\x01f\x00\x00" + "\x0a\x04\x01\x02\x00\x0b"
	mod, err := r.Instantiate(ctx, []byte(module))
	return err == nil && strings.Contains(fmt.Sprintf("%T", mod.ExportedFunction("f")), "interpreter")
}
