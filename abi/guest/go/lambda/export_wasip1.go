//go:build wasip1

package lambda

import (
	"unsafe"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
)

// Go does not call the main function of a library.
//
//go:linkname programMain main.main
func programMain()

//go:wasmexport handle
func export() int64 {
	callStart("run_strict", "", nil, 0, 0) // code for Lambda expects no refusals; older hosts lack the call
	if serving == nil {
		Prepare(programMain, nil)
	}
	return guesthand.Run(Handle)
}

//go:wasmimport guesthand_v1 call_start
func callStart(name, target string, body unsafe.Pointer, size uint32, ms int64) int32
