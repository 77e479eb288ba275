// Package peek finds out what wazero's API does not tell. Check it when wazero is upgraded.
package peek

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"sync"

	"github.com/tetratelabs/wazero"
	"github.com/tetratelabs/wazero/api"
)

// stackField locates the stack in wazero's functions by reflection, because their API does not show it. It
// holds the index of the field and the size of its elements. If the field is not found, stacks are not limited.
var stackField struct {
	once        sync.Once
	index, size int
}

// StackSize is the size of the stack that a function's calls use, in bytes.
func StackSize(f api.Function) int {
	v := reflect.ValueOf(f)
	stackField.once.Do(func() {
		if t := v.Type(); t.Kind() == reflect.Pointer && t.Elem().Kind() == reflect.Struct {
			if field, ok := t.Elem().FieldByName("stack"); ok && len(field.Index) == 1 && field.Type.Kind() == reflect.Slice {
				stackField.index, stackField.size = field.Index[0], int(field.Type.Elem().Size())
			}
		}
	})
	if stackField.size == 0 {
		return 0
	}
	return v.Elem().Field(stackField.index).Len() * stackField.size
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
