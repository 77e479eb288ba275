//go:build wasip1

package lambda

import (
	_ "unsafe" // for go:linkname

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// Go does not call the main function of a library.
//
//go:linkname programMain main.main
func programMain()

//go:wasmexport handle
func export() int64 {
	if serving == nil {
		Prepare(programMain, nil)
	}
	return guesthand.Run(Handle)
}
