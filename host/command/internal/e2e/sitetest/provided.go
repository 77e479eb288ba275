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
	end("%s is not set: make test installs real libraries if it finds Node with npm, and Python with pip", variable)
	return ""
}
