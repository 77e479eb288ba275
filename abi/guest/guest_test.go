package guest_test

import (
	"bytes"
	"testing"

	"github.com/guesthand/guesthand/abi/guest"
)

func TestScript(t *testing.T) {
	script := bytes.Repeat([]byte("export default () => {};\n"), 100)
	module := guest.JavaScript("h.js", script)
	if got, ok := guest.ScriptOf(module); !ok || !bytes.Equal(got, script) {
		t.Errorf("%v, %d bytes of script", ok, len(got))
	}
	for cut := range 64 { // broken modules must not panic
		guest.ScriptOf(module[:cut])
		guest.ScriptOf(module[:len(module)-cut])
	}
	if _, ok := guest.ScriptOf([]byte("\x00asm\x01\x00\x00\x00")); ok {
		t.Error("a script in an empty module")
	}
}
