// Package wasip2 has the adapter that serves WASI 0.2 from within a guest. The adapter calls only what any module may import,
// so the engine treats a flattened component like any module. Its source is in the folder adapter.
package wasip2

import (
	"crypto/sha256"
	_ "embed"
	"fmt"
	"sync"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/rewrite"
)

//go:embed adapter.wasm
var adapter []byte

// Flatten links a component, or a core module for WASI 0.2, with the adapter.
func Flatten(wasm []byte) ([]byte, error) { return rewrite.Flatten(wasm, adapter) }

// Revision is for the keys of caches. It differs after any change to the adapter or the flattener.
var Revision = sync.OnceValue(func() string {
	return fmt.Sprintf("%x %s", sha256.Sum256(adapter), rewrite.Unchanged.Revision())
})
