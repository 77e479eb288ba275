package ledger

import (
	"testing"
	"testing/synctest"
)

func TestLargeRowDoesNotWaitForAnEmptyBuffer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := &Ledger{maxWaiting: 1000, taken: 100, full: make(chan struct{}, 1)}
		go func() { // a write ends, during which other rows have come
			<-l.full
			l.mu.Lock()
			defer l.mu.Unlock()
			close(l.written)
			l.written = nil
		}()
		l.mu.Lock()
		defer l.mu.Unlock()
		if !l.awaitRoom(2000, true) {
			t.Error("awaitRoom() = false after a write, want true")
		}
	})
}
