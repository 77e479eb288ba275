package pghistory_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// The tables of an older host have no accounts of texts.
func TestEraseWithoutTheTableOfTexts(t *testing.T) {
	t.Parallel()
	server, now := pgtest.Shared(t), time.Now()
	s := migrated(t, server.URL)
	check(t, send(t.Context(), s, ledgerWith(t, []ledger.Row{{ID: "m", Customer: "eve", Queue: "q", Job: "j", Outcome: "success", Finished: now}})))
	server.Exec("DROP TABLE h.texts")
	n, err := s.Erase(t.Context(), pghistory.Erasure{Customer: "eve", Until: now.Add(time.Second), Covers: everyJob})
	check(t, err)
	checktest.Equal(t, "the erased runs", n, 1)
}
