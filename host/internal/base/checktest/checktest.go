// Package checktest has the checks that the tests of all layers share.
package checktest

import (
	"fmt"
	"reflect"
	"testing"
	"time"
)

// Must returns a function that returns the value, or ends the test if there is an error.
func Must[T any](value T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		OK(t, fmt.Sprintf("getting a %T", value), err)
		return value
	}
}

// OK ends the test if an action has failed.
func OK(t testing.TB, action string, err error) {
	t.Helper()
	if err != nil {
		t.Fatalf("%s: %v", action, err)
	}
}

// Equal checks that a value is deeply equal to the wanted one.
func Equal[T any](t testing.TB, what string, got, want T) {
	t.Helper()
	compare(t, what, got, want, reflect.DeepEqual)
}

// Same checks that a value is == to the wanted one. Unlike Equal, it tells pointers to equal values apart.
func Same[T comparable](t testing.TB, what string, got, want T) {
	t.Helper()
	compare(t, what, got, want, func(a, b any) bool { return a == b })
}

// Prints checks that fmt.Sprint gives the same text for two values.
func Prints(t testing.TB, what string, got, want any) {
	t.Helper()
	compare(t, what, got, want, func(a, b any) bool { return fmt.Sprint(a) == fmt.Sprint(b) })
}

func compare(t testing.TB, what string, got, want any, equal func(a, b any) bool) {
	t.Helper()
	if !equal(got, want) {
		t.Errorf("%s = %s, want %s%s", what, shown(got), shown(want), wrongElements(got, want, equal))
	}
}

// Between checks that a duration is within a range.
func Between(t testing.TB, what string, got, minimum, maximum time.Duration) {
	t.Helper()
	if got < minimum || got > maximum {
		t.Errorf("%s = %s, want %s to %s", what, got, minimum, maximum)
	}
}
