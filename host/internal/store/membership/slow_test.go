package membership_test

import (
	"context"
	"encoding/json"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask/asktest"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

// A host with many handlers needs more time than a silent host gets. After one missed answer, it must get enough time again.
func TestSlowHostIsHeardAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		bucket := asktest.Bucket(t)
		var delay atomic.Int64
		slow := membership.New(membership.Options{Bucket: bucket, ID: "slow", Logger: slog.New(slog.DiscardHandler), Entry: func() any { return 1 },
			Answer: func(context.Context, json.RawMessage) (any, error) {
				time.Sleep(time.Duration(delay.Load()))
				return "answer", nil
			}})
		var running sync.WaitGroup
		t.Cleanup(running.Wait)
		running.Go(func() { slow.Run(t.Context()) })
		synctest.Wait()
		asker := asktest.Fleet(t, bucket, nil)
		answered := func() bool {
			all, err := asker.Ask(t.Context(), "question")
			return err == nil && len(all) == 1 && all[0].Value != nil
		}
		delay.Store(int64(5 * time.Second))
		if answered() {
			t.Fatal("Ask() has an answer that took 5 s, want none")
		}
		delay.Store(int64(time.Second))
		for began := time.Now(); !answered(); {
			if time.Since(began) > time.Minute {
				t.Fatal("Ask() has no answer for a minute from a host that needs 1 s, want one")
			}
		}
	})
}
