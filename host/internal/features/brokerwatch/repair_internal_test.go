package brokerwatch

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/store/restores"
)

func TestEachStoreIsRepairedOnceAfterEachRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := &broker{}
		site, log := newSite(t, b, "")
		var calls []string
		var failure error
		store := func(name string, err *error) feature.Store {
			return feature.Store{Name: name, Restore: feature.Restoring{Repair: func(_ context.Context, _ *feature.Site, lost restores.Gap) (failed error) {
				b.change(func() { calls, failed = append(calls, fmt.Sprint(name, " ", lost.From.Second())), *err })
				return failed
			}}}
		}
		site.Declared = []feature.Store{store("first", &failure), {Name: "without a repair"}, store("second", new(error))}
		part := start(t, site)
		after := func(d time.Duration) (got []string) {
			pass(d)
			b.change(func() { got, calls = slices.Compact(calls), nil })
			return got
		}
		checktest.Equal(t, "the repairs without a restore", after(5*time.Second), nil)
		early := b.Snapshot()
		pass(10 * time.Second)
		b.change(func() { failure = errDown })
		b.Restore(early)
		checktest.Equal(t, "the repairs", after(30*time.Second), []string{"first 5", "second 5", "first 5"})
		checktest.Equal(t, "the problem", texts(part.Problems(nil))[1:],
			[]string{"restored: after the restore of broker b, this host cannot repair the first: the broker is down"})
		checktest.Equal(t, "the warnings", strings.Count(log.String(), "could not repair"), 1)

		late := b.Snapshot()
		pass(10 * time.Second)
		b.Restore(late)
		checktest.Equal(t, "the repairs of both losses", after(30*time.Second), []string{"first 5", "second 5", "first 5"})
		b.change(func() { failure = nil })
		checktest.Equal(t, "the last repairs", [][]string{after(askEvery), after(time.Minute)}, [][]string{{"first 5"}, nil})
		checktest.Equal(t, "the problems afterwards", len(part.Problems(nil)), 1)
	})
}
