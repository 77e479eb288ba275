package host_test

import (
	"context"
	"net/http/httptest"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

func TestDroppedDeadLettersShow(t *testing.T) {
	t.Parallel()
	r := newRig(t, "[queues.q]\nbroker = 'b'\ndead = { max = 10 }\n")
	hosttest.Install(t, filepath.Join(r.dir, "plugins"), "orders", hosttest.Effects(t))
	h := r.start()
	shows := func(lines ...string) {
		t.Helper()
		hosttest.Eventually(t, patience, strings.Join(lines, ", "), func() bool {
			w := httptest.NewRecorder()
			h.Metrics().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
			return !slices.ContainsFunc(lines, func(line string) bool { return !strings.Contains(w.Body.String(), "\nguesthand_"+line+"\n") })
		})
	}
	die := func(n int) {
		for range n {
			h.end(h.send("orders", hosttest.Op('r', "", int64(abi.CodePermanent), "")))
		}
	}
	const labels = `{place="q",store="dead letters"} `
	die(5)
	shows("store_fill_ratio"+labels+"0.5", "store_losing"+labels+"0")
	die(8)
	shows("store_fill_ratio"+labels+"1", "store_dropped_total"+labels+"3", "store_losing"+labels+"1", `problems{kind="full"} 1`)
	all, err := h.Problems(context.Background())
	if err != nil || !slices.ContainsFunc(all, func(p host.Problem) bool { return p.Count == 3 && strings.Contains(p.Text, "raise dead.max") }) {
		t.Errorf("Problems() = %+v, %v, want three dropped dead letters", all, err)
	}
}
