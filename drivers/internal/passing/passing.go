// Package passing lets deferred messages pass a backlog without starving it, as drivers.Caps.DeferredFirst demands.
package passing

// Turns alternates between the deferred messages of one level and its other ready messages. Its zero value is ready. Only
// one goroutine at a time may use it.
type Turns struct {
	owed bool // the last turn was a deferred message's
}

// Take gets up to n messages, and returns how many. Both functions must take up to n messages without waiting, and return
// how many they took.
func (t *Turns) Take(n int, deferred, others func(n int) int) int {
	share := (n + 1) / 2
	if t.owed {
		share = n / 2
	}
	passed, rest := 0, 0
	if share > 0 {
		passed = deferred(share)
	}
	if passed < n {
		rest = others(n - passed)
	}
	if passed+rest < n && passed == share { // the others have run out, so deferred messages get the rest
		t.owed = false
		return passed + rest + deferred(n-passed-rest)
	}
	t.owed = passed > rest || (t.owed && passed == rest)
	return passed + rest
}
