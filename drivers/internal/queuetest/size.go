package queuetest

import "os"

// Large reports whether the tests run under `make test-large`.
func Large() bool { return os.Getenv("GUESTHAND_TEST_LARGE") != "" }

// Size returns large if Large is true, and otherwise small.
func Size(small, large int) int {
	if Large() {
		return large
	}
	return small
}
