package sitetest

import (
	"os"
	"testing"
)

// Provided returns the folder of libraries or of a server that a variable names. Without one, it skips the test, or fails
// it in CI.
func Provided(t testing.TB, variable string) string {
	t.Helper()
	dir := os.Getenv(variable)
	if dir != "" {
		return dir
	}
	end := t.Skipf
	if os.Getenv("CI") == "true" {
		end = t.Fatalf
	}
	advice := "make test-all installs real libraries if it finds Node with npm, and Python with pip"
	if variable == rustVariable {
		advice = "run .make/rust once to get Rust for wasm32-wasip2, and make test-all finds it"
	}
	end("%s is not set: %s", variable, advice)
	return ""
}
