package hoststores_test

import (
	"fmt"
	"log/slog"
	"testing"

	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/features/history"
	"github.com/guesthand/guesthand/host/internal/features/history/pghistory"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/operations"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/problems"
	"github.com/guesthand/guesthand/host/internal/store/restores"
)

// The stores in PostgreSQL need the real clock, so they get the events in a row. TestOlderHost needs no marker for them.
func TestEventsForTheStoresInADatabase(t *testing.T) {
	server := pgtest.Shared(t)
	text := fmt.Sprintf("history = { url = %[1]q, schema = 'history' }\ndatabases.main.url = %[1]q\n"+
		"handlers.job.sql = { database = 'main', transaction = true }", server.URL)
	w := &world{Site: featuretest.New(t, text), database: server}
	w.h = w.Start("a")
	w.h.Stop()
	c := w.h.Config()
	o, _ := history.OptionsOf(c)
	runs, databases := pghistory.New(o), checktest.Must(host.OpenResources(c, slog.Default()))(t)
	defer runs.Close()
	defer databases.Close()
	checktest.Must(runs.Migrate(t.Context()))(t)
	checktest.Must(databases.All[0].Migrate(t.Context()))(t)

	w.h = w.Start("a")
	beat := func() string {
		value, _ := w.Bucket(membership.Bucket).Get(t.Context(), []byte(restores.Key)) // there is none at first
		return string(value)
	}
	w.Until("the first restore counter", func() bool { return beat() != "" })
	restore, before := w.Backup(), beat()
	w.h.Put(message("ran-of-eve", "job", "0", 0))
	w.Until("the history has the run", func() bool { return rows["history"].has(w, feature.Store{}) && beat() != before })
	w.expect("before the events", func(row) bool { return true })

	restore()
	w.Until("the host has noticed the restore", func() bool { return len(w.h.ProblemsOf(problems.Restored)) > 0 })
	w.expect("after the restore", fate(outlastsRestore))

	w.h.Stop()
	to := featuretest.New(t, text)
	checktest.OK(t, "JoinStores()", operations.JoinStores(t.Context(), w.Broker, to.Broker, []string{c.Data}, slog.Default()))
	w.Site, w.h = to, to.Start("b", "store = { key = 'env:NEW', old_keys = ['env:KEY'] }")
	w.expect("after the import", fate(moves))

	w.h.Call("POST /v1/rekey", nil).OK()
	w.expect("with a new key", func(row) bool { return true })

	w.h.Call(eraseEve, nil).OK()
	w.expect("after the erasure", fate(outlastsErasure))
}
