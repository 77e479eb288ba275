package signals

import (
	"fmt"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/store/cas"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func twoHosts(t *testing.T) (books [2]*book) {
	d, err := memdriver.Open(t.Context(), memdriver.Options{})
	if err != nil {
		t.Fatal(err)
	}
	b, err := d.OpenBucket(t.Context(), bucket)
	if err != nil {
		t.Fatal(err)
	}
	for i := range books {
		books[i] = &book{queue: "q", bucket: b.(cas.ReadBucket), existing: b.(cas.ReadBucket)}
	}
	return books
}

func names(t *testing.T, b *book) (all []string) {
	if err := b.each(t.Context(), func(one Trace) bool { all = append(all, one.Name); return true }); err != nil {
		t.Fatal(err)
	}
	return all
}

func TestKeepsEachTraceOfSeveralHosts(t *testing.T) {
	books := twoHosts(t)
	var sending sync.WaitGroup
	for i := range 500 {
		sending.Go(func() {
			if err := books[i%2].add(t.Context(), Trace{At: time.Now(), Name: fmt.Sprint(i)}); err != nil {
				t.Error(err)
			}
		})
	}
	sending.Wait()
	all, distinct := names(t, books[0]), map[string]bool{}
	for _, name := range all {
		distinct[name] = true
	}
	if len(all) != 500 || len(distinct) != 500 {
		t.Errorf("there are %d traces with %d names", len(all), len(distinct))
	}
}

func TestReplacesTheOldestPage(t *testing.T) {
	b := twoHosts(t)[0]
	const pages = maxPages + 3
	for p := range pages {
		traces := make([]Trace, pageTraces)
		for i := range traces {
			traces[i] = Trace{At: time.Now(), Name: fmt.Sprint(p*pageTraces + i)}
		}
		if err := b.write(t.Context(), traces); err != nil {
			t.Fatal(err)
		}
	}
	if all := names(t, b); all[0] != fmt.Sprint(pages*pageTraces-1) || all[len(all)-1] != fmt.Sprint(2*pageTraces) {
		t.Errorf("the %d traces go from %s to %s", len(all), all[0], all[len(all)-1])
	}
}
