package admit

import (
	"testing"
	"testing/synctest"

	"github.com/guesthand/guesthand/host/internal/config"
)

// A worker that ends its run may take a message before the worker that was woken for it. The woken worker is then free
// again, and must tell the receiver: the others may run for a long time.
func TestReceiverHearsOfAWorkerWokenForNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue(NewHost(), config.Queue{Concurrency: 2})
		ended := make(chan *Message)
		go func() { ended <- q.next() }()
		synctest.Wait()
		q.Room.mu.Lock()
		q.backlog = append(q.backlog, &Message{}) // the first worker is woken, and does not run yet
		q.Room.mu.Unlock()
		asked := make(chan int, 1)
		go func() { asked <- q.Want() }()
		synctest.Wait()
		if q.next() == nil { // the second comes from its run
			t.Fatal("there was a message")
		}
		synctest.Wait()
		select {
		case n := <-asked:
			if n != 1 {
				t.Errorf("asked for %d messages", n)
			}
		default:
			t.Error("a worker is free, and the queue asks for nothing")
		}
		q.Stop()
		<-ended
	})
}
