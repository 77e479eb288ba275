package engine_test

import (
	"log/slog"
	"testing"

	sdk "github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// The modules that guesthand builds have most marks of the first JavaScript runtime, and must not be taken for it.
func TestBuiltScriptsAreNotOld(t *testing.T) {
	python, err := sdk.Python([]sdk.PythonModule{{Name: "handler", Source: []byte("pass")}})
	if err != nil {
		t.Fatal(err)
	}
	e, err := engine.New(engine.Options{Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close(t.Context())
	for language, wasm := range map[string][]byte{"Python": python, "JavaScript": sdk.Script{}.Module()} {
		info, err := e.Inspect(wasm)
		if err != nil || info.Instances != engine.Fresh || info.Warning != "" {
			t.Errorf("%s: instances %s, warning %q, error %v", language, info.Instances, info.Warning, err)
		}
	}
}
