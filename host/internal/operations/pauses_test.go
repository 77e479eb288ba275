package operations

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/fleet/brokers"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/sharedlist"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

// A state that cannot be read must not pass for one without pauses and cancellations.
func TestCommandRefusesAStateThatItCannotRead(t *testing.T) {
	var o Operations
	if err := o.noteState("b", json.RawMessage("[]")); err == nil || !strings.HasPrefix(err.Error(), "broker b: ") {
		t.Errorf("noteState() = %v, want an error that names the broker", err)
	}
	if state, noted := o.sharedStates.Load("b"); noted {
		t.Errorf("the command has noted the state %+v, want none", state)
	}
}

// The messages come next, and a host that has not read the lists would run those that are paused, cancelled or erased.
func TestImportWaitsForAHostThatCannotConfirmTheLists(t *testing.T) {
	for name, refusal := range map[string]error{"a host that confirms": nil, "an older host": errors.New("unknown question")} {
		synctest.Test(t, func(t *testing.T) {
			log := slog.New(slog.DiscardHandler)
			open := func() *memdriver.Driver {
				d := checktest.Must(memdriver.Open(t.Context(), memdriver.Options{Logger: log}))(t)
				t.Cleanup(func() { checktest.OK(t, "closing a broker", d.Close(context.Background())) })
				return d
			}
			from, to := open(), open()
			host := membership.New(membership.Options{Bucket: brokers.BucketOf(to, drivers.BucketOptions{Name: membership.Bucket}),
				ID: "a", Name: "a", Logger: log, Entry: func() any { return "a" },
				Answer: func(context.Context, json.RawMessage) (any, error) { return []any{}, refusal }})
			var running sync.WaitGroup
			running.Go(func() { host.Run(t.Context()) })
			t.Cleanup(running.Wait)
			synctest.Wait()

			began := time.Now()
			checktest.OK(t, "JoinStores()", JoinStores(t.Context(), from, to, nil, log))
			const reading = sharedlist.ReadEvery + sharedlist.StoreTime
			if took := time.Since(began); (took >= reading) != (refusal != nil) {
				t.Errorf("with %s, the import has waited %s; only an older host needs %s to read the lists", name, took, reading)
			}
		})
	}
}
