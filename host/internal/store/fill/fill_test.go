package fill_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/store/fill"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func sized(size drivers.BucketSize, err error) func(context.Context) (drivers.BucketSize, error) {
	return func(context.Context) (drivers.BucketSize, error) { return size, err }
}

// shows compares the values of a metric by store.
func shows(t *testing.T, b *fill.Board, metric, want string) {
	t.Helper()
	registry := prometheus.NewPedanticRegistry()
	registry.MustRegister(b.Collector())
	families, err := registry.Gather()
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, f := range families {
		for _, m := range f.Metric {
			if f.GetName() == "guesthand_store_"+metric {
				got = append(got, fmt.Sprint(m.Label[1].GetValue(), "=", m.Gauge.GetValue()+m.Counter.GetValue()))
			}
		}
	}
	if slices.Sort(got); strings.Join(got, " ") != want {
		t.Errorf("%s is %q, want %q", metric, got, want)
	}
}

func TestTheTightestBoundIsTheFill(t *testing.T) {
	var b fill.Board
	b.Add(fill.Store{Name: "bytes", Measure: sized(drivers.BucketSize{Keys: 1, MaxKeys: 10, Bytes: 50, MaxBytes: 100}, nil)})
	b.Add(fill.Store{Name: "keys", Measure: sized(drivers.BucketSize{Keys: 12, MaxKeys: 10, Bytes: 5}, nil)})
	b.Add(fill.Store{Name: "boundless", Measure: sized(drivers.BucketSize{Keys: 3}, nil)})
	b.Add(fill.Store{Name: "unmade", Measure: sized(drivers.BucketSize{}, drivers.ErrNotFound)})
	b.Add(fill.Store{Name: "away", Measure: sized(drivers.BucketSize{}, errors.New("no answer"))})
	shows(t, &b, "fill_ratio", "bytes=0.5 keys=1 unmade=0")
	shows(t, &b, "entries", "boundless=3 bytes=1 keys=12 unmade=0")
	shows(t, &b, "dropped_total", "away=0 boundless=0 bytes=0 keys=0 unmade=0")
}

func TestAStoreIsAProblemWhileItLoses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var b fill.Board
		empty := sized(drivers.BucketSize{}, nil)
		results := b.Add(fill.Store{Name: "results", Place: "b", Measure: empty, Remedy: "raise max"})
		b.Add(fill.Store{Name: "code", Measure: empty, Cache: true}).Dropped(5)
		has := func(want string) {
			t.Helper()
			var got string
			for _, p := range b.Problems() {
				got += fmt.Sprint(p.Count, ": ", p.Text)
			}
			if got != want {
				t.Errorf("Problems() = %q, want %q", got, want)
			}
		}
		results.Dropped(0)
		has("")
		for range 2 {
			results.Dropped(2)
			time.Sleep(fill.Lasts - time.Second)
		}
		has("4: the store of results at b is full, and drops entries before their time; raise max")
		shows(t, &b, "losing", "code=0 results=1")
		time.Sleep(time.Second)
		has("")
		shows(t, &b, "losing", "code=0 results=0")
		results.Refused(1)
		has("1: the store of results at b is full, and refuses new entries; raise max")
		shows(t, &b, "dropped_total", "code=5 results=4")
		shows(t, &b, "refused_total", "code=0 results=1")
	})
}

func TestDeclaredStoreNeedsNoRemedyOfItsOwn(t *testing.T) {
	b := fill.Board{Declared: map[string]fill.Store{"dead": {Remedy: "raise the max of PLACE"}, "code": {Cache: true}}}
	b.Add(fill.Store{Name: "dead", Place: "q"})
	b.Add(fill.Store{Name: "code"}).Dropped(1)
	b.Of("dead", "q").Refused(1)
	b.Of("dead", "unknown").Refused(1)
	const want = "the store of dead at q is full, and refuses new entries; raise the max of q"
	if got := b.Problems(); len(got) != 1 || got[0].Text != want {
		t.Errorf("Problems() = %+v, want only %q", got, want)
	}
}
