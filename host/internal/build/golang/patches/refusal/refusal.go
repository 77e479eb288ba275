//go:build ignore

package refusal

// This file goes into each package with a refused function. It has no imports, which could clash with the package's names.

type guesthandRefusal string

func (r guesthandRefusal) Error() string { return string(r) }

// guesthandRefuse tells the host, so that the message fails even if the caller ignores the error.
func guesthandRefuse(why string) error {
	guesthandCall("run_refused", "fatal", why, 0)
	return guesthandRefusal(why)
}

//go:wasmimport guesthand_v1 call_start
func guesthandCall(name, target, body string, ms int64) int32
