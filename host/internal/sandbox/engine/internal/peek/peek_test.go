package peek

import (
	"os"
	"testing"

	"github.com/tetratelabs/wazero"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestInterprets(t *testing.T) {
	if !Interprets(wazero.NewRuntimeConfigInterpreter()) {
		t.Error("the interpreter is not recognised")
	}
	if Interprets(wazero.NewRuntimeConfig()) {
		t.Skip("wazero cannot produce machine code on this system")
	}
	if Interprets(wazero.NewRuntimeConfigCompiler()) {
		t.Error("the compiler is taken for the interpreter")
	}
}
