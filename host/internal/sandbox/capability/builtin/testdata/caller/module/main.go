//go:build wasip1

// The module of package caller.
package main

import (
	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin/testdata/caller"
)

func main() {}

//go:wasmexport handle
func export() int64 { return guesthand.Run(caller.Handle) }
