// Package chans uses channels without waiting.
package chans

// Ring wakes the goroutine that waits on a channel with room for one. Several rings before it wakes count as one.
func Ring(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Closed reports whether a channel is closed. Nothing may be sent on that channel.
func Closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
