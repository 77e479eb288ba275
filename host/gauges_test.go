package host_test

import (
	"errors"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

func TestStoresShowFromTheStart(t *testing.T) {
	_, _, scrape := startShop(t)
	text := scrape()
	for store, place := range map[string]string{"ledger": "", "records": "", "compiled": "",
		"usage": "b", "cohorts": "b", "merges": "b", "limits": "b", "trees": "b", "cancellations": "b"} {
		if series := fmt.Sprintf("guesthand_store_losing{place=%q,store=%q} 0\n", place, store); !strings.Contains(text, series) {
			t.Errorf("the metrics lack %s", series)
		}
	}
	hosttest.Eventually(t, patience, "the fill of the ledger", func() bool {
		return strings.Contains(scrape(), `guesthand_store_fill_ratio{place="",store="ledger"} `)
	})
}

func TestRefusedCancellationShows(t *testing.T) {
	if testing.Short() {
		t.Skip("-short: it only repeats one call until a store is large")
	}
	t.Parallel()
	r := newRig(t, quick+"[ledger]\ndriver = 'none'\n")
	r.likeRabbit(undated)
	h := r.start()
	var err error
	for i := 0; err == nil; i++ {
		_, err = h.CancelTarget(t.Context(), "q", host.Target{ID: fmt.Sprint(i), Jobs: []string{"a"}})
	}
	if !errors.Is(err, drivers.ErrQuota) {
		t.Fatalf("CancelTarget() = %v, want ErrQuota in the end", err)
	}
	w := httptest.NewRecorder()
	h.Metrics().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	for _, series := range []string{`fill_ratio{place="b",store="cancellations"} 0.5`, `refused_total{place="b",store="cancellations"} 1`} {
		if !strings.Contains(w.Body.String(), "guesthand_store_"+series+"\n") {
			t.Errorf("the metrics lack %s", series)
		}
	}
}
