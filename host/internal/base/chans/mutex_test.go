package chans_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/chans"
)

func TestTheClockOfABubbleGoesOnWhileCallersWaitForAMutex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var m chans.Mutex
		var callers sync.WaitGroup
		began := time.Now()
		for range 3 {
			callers.Go(func() {
				m.Lock()
				defer m.Unlock()
				time.Sleep(time.Second)
			})
		}
		callers.Wait()
		if took := time.Since(began); took != 3*time.Second {
			t.Errorf("three callers that hold the mutex for a second each took %s, want 3s", took)
		}
	})
}
