package worker_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

func TestEveryLogIsMasked(t *testing.T) {
	var forSender string
	r := start(t, setup{top: "[handlers.job]\ntimeout = \"10m\"", stages: stage.List{{
		MaskLog: func(h *config.Handler, d *drivers.Delivery, log string) string {
			return strings.ReplaceAll(log, "hangs", h.Job+"/"+d.ID)
		},
		AfterRun: func(a *stage.Attempt) { forSender = a.Row().Log },
	}}})
	r.hang(drivers.Delivery{})
	running := r.RunningLogs(ledger.Filter{})
	checktest.Equal(t, "the number of runs in progress", len(running), 1)
	take(t, "the end", r.Cancel("q", worker.Target{ID: "m"})[0].Done)
	r.settlement(0)
	for what, log := range map[string]string{"the run in progress": running[0].Log, "the ledger": r.rows("m")[0].Log, "the kept result": forSender} {
		if !strings.Contains(log, "puppet job/m") {
			t.Errorf("the log of %s is %q, want the masked line", what, log)
		}
	}
}
