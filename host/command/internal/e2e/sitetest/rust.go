package sitetest

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// RustForWASI returns the command with which a rustc builds handlers, or "" if it lacks the target or the linker.
func RustForWASI(t testing.TB, rustc string) string {
	t.Helper()
	empty := filepath.Join(t.TempDir(), "empty.wasm")
	for _, target := range []string{"wasm32-wasip1", "wasm32-wasi"} {
		if exec.CommandContext(t.Context(), rustc, "--target", target, "--crate-type", "cdylib", "-o", empty, "-").Run() == nil {
			return rustc + " --edition 2021 --target " + target
		}
	}
	return ""
}
