package sitetest

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

const rustVariable = "GUESTHAND_TEST_RUST"

// Cargo returns a command of the toolchain for wasm32-wasip2 that runs in dir, and the folder into which it builds. All
// tests and .make/crates share that folder, so each crate is built once. Without a toolchain, Cargo skips the test, or
// fails it in CI.
func Cargo(t testing.TB, dir string, args ...string) (cargo *exec.Cmd, target string) {
	t.Helper()
	toolchain := Provided(t, rustVariable)
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	target = filepath.Join(cache, "guesthand", "rust", "target")
	cargo = exec.CommandContext(t.Context(), filepath.Join(toolchain, "bin", "cargo"), args...)
	cargo.Dir = dir
	cargo.Env = append(os.Environ(), "CARGO_TARGET_DIR="+target)
	return cargo, target
}
