// Package chans uses channels without waiting.
package chans

// Ring wakes the goroutine that waits on a channel with room for one. Several rings before it wakes count as one.
func Ring(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}
