package hoststores_test

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features"
	"github.com/guesthand/guesthand/host/internal/features/cohorts"
	"github.com/guesthand/guesthand/host/internal/features/deploys/shipping"
	"github.com/guesthand/guesthand/host/internal/features/schedules"
	"github.com/guesthand/guesthand/host/internal/features/trees"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/feature"
	"github.com/guesthand/guesthand/host/internal/fleet/feature/featuretest"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/problems"
	"github.com/guesthand/guesthand/host/internal/store/tree"
)

// This file puts a marker into each store. Where a store knows customers, the marker is eve's.

const settings = `
ledger.payloads = "4KiB"
images.across_restarts = true
webhooks.shop = { queue = "q", job = "job", verify = "token", secret = "env:ADMIN", id = "header:X-Id" }
plans.basic = { kv = {}, customer.waiting = "1MiB" }
schedules.yearly = { cron = "0 0 1 6 *", queue = "q", job = "job" }
handlers.job = { record.share = 1.0, limits = [{ cpu = "1h/30d", key = "header:Customer" }] }
handlers.effects = { durable = true, kv = {}, debounce = { wait = "1s", key = "header:Customer" } }
`

// world is a site with the host that tests ask.
type world struct {
	*featuretest.Site
	h *featuretest.Host
	// values is the bucket of eve's handler, and tree the mark of the cancelled tree.
	values, tree string
	// database is nil in a bubble. A world with a database has only the markers that are there.
	database *pgtest.Server
}

// The fates of a marker.
const (
	outlastsErasure = 1 << iota
	outlastsRestore // although it was made after the backup
	moves
	needsNewHosts // so that status reports an older one
)

const all = outlastsErasure | outlastsRestore | moves

// row finds the marker of a store.
type row struct {
	has   func(w *world, s feature.Store) bool
	fates int
	// inDatabase is true for a store in PostgreSQL, which a bubble cannot use.
	inDatabase bool
}

var rows = map[string]row{
	"messages":              {has: shows("GET /v1/queues/q/messages?state=delayed", "waits-of-eve")},
	"dead letters":          {has: shows("GET /v1/queues/q/dead", "died-of-eve")},
	"hosts":                 {has: inBucket(`"worker":"a"`), fates: all},
	"pauses":                {has: shows("GET /v1/queues", "paused-job"), fates: all},
	"cancellations":         {has: inBucket("cancelled-id"), fates: all},
	"copies of lists":       {has: onDisk("paused-job"), fates: all},
	"journals":              {has: hasJournal, fates: moves},
	"key of journals":       {has: onDisk("key-of-before"), fates: outlastsErasure | outlastsRestore},
	"limits":                {has: inBucket(""), fates: outlastsErasure | moves},
	"merges":                {has: inBucket(`"`), fates: outlastsErasure | moves},
	"trees":                 {has: inBucket(""), fates: outlastsErasure | moves},
	"inbox":                 {has: inTable("guesthand.inbox"), fates: all, inDatabase: true},
	"ledger":                {has: shows("GET /v1/runs", "ran-of-eve"), fates: outlastsRestore},
	"records":               {has: onDisk("ran-of-eve"), fates: outlastsRestore},
	"starts":                {has: onDisk(`"running":true`), fates: all},
	"acknowledged problems": {has: onDisk("problem-id"), fates: outlastsErasure | outlastsRestore},
	"kept modules":          {has: onDisk(""), fates: all}, // each host keeps those of its own directory
	"compiled":              {has: func(w *world, _ feature.Store) bool { return w.hasFiles("cache/.") }, fates: all},

	"history":           {has: inTable("history.runs WHERE id = 'ran-of-eve'"), fates: outlastsRestore | moves, inDatabase: true},
	"roster of ledgers": {has: inBucket(`"host":"a"`), fates: all},
	"results":           {has: inBucket("ran-of-eve"), fates: moves},
	"usage":             {has: shows("GET /v1/usage?by=customer", `"eve"`), fates: all},
	"cohorts":           {has: listsCohort, fates: moves | needsNewHosts},
	"cancelled trees": {has: func(w *world, s feature.Store) bool { return inBucket(w.tree)(w, s) },
		fates: all | needsNewHosts},
	"traces of signals":  {has: shows("GET /v1/queues/q/signals", "signal-name"), fates: outlastsErasure | moves},
	"times of schedules": {has: inBucket("0 0 1 6"), fates: all | needsNewHosts},
	"stored schedules":   {has: shows("GET /v1/schedules", "schedule-of-eve"), fates: outlastsRestore | moves | needsNewHosts},
	"events":             {has: inBucket("event-id"), fates: outlastsErasure | moves},
	"counters of events": {has: func(w *world, s feature.Store) (found bool) {
		w.eachValue(s.Bucket, func(key, _ []byte) { found = found || bytes.HasPrefix(key, []byte(s.Keys[0])) })
		return found
	}, fates: outlastsErasure | moves},
	"waiting bytes": {has: inBucket("eve")}, // they follow the messages
	"customers":     {has: shows("GET /v1/customers?customer=eve", `"paused"`), fates: outlastsRestore | moves | needsNewHosts},
	"versions":      {has: shows("GET /v1/customers/eve", `"secrets":1`), fates: outlastsRestore | moves},
	"modules":       {has: inBucket(""), fates: outlastsRestore | moves},
	"images":        {has: hasFile("images/own.image"), fates: outlastsRestore | moves}, // the new host makes its own,
	"stored values": {has: func(w *world, _ feature.Store) bool {
		return inBucket("value-of-eve")(w, feature.Store{Bucket: w.values})
	},
		fates: moves},
}

func message(id, job, payload string, delay time.Duration) drivers.Message {
	m := featuretest.Message(id, "eve", payload)
	if m.Job = job; delay > 0 {
		m.NotBefore = time.Now().Add(delay)
	}
	return m
}

// plant makes all markers.
func (w *world) plant() {
	t, h, ctx := w.T, w.h, w.T.Context()
	h.Form("POST /v1/handlers/own/versions?plan=basic&customer=eve", "secrets", `{"KEY":"secret-of-eve"}`, "module", string(hosttest.Effects(t))).OK()
	w.Pass(3 * time.Second)
	key := filepath.Join(h.Config().Data, "journal.key") // only a host without [store] key makes one
	checktest.OK(t, "writing "+key, os.WriteFile(key, []byte("the key-of-before, which is long enough"), 0o600))
	acknowledged := checktest.Must(problems.ReadAcknowledged(filepath.Join(h.Config().Data, problems.AcknowledgedFile)))(t)
	checktest.OK(t, "acknowledging", acknowledged.Add(problems.Acknowledgement{ID: "problem-id", Last: time.Now()}))
	w.values = featuretest.Of[shipping.Shipper](h).Owners.Of("own").Bucket()
	const never = 1000 * time.Hour
	h.Put(message("ran-of-eve", "job", "0", 0), message("stores", "own", hosttest.Op('p', "key", 0, "value-of-eve"), 0),
		message("waits-of-eve", "own", "", never))
	checktest.Must(tree.New(w.Bucket(tree.Bucket.Name)).Draw(ctx, tree.Place{}.Within(5), "run", 1))(t)
	h.Put(message("died-of-eve", "effects", hosttest.Op('p', "key", 0, "value")+hosttest.Op('r', "", int64(abi.CodePermanent), ""), 0))
	id := checktest.Must(h.OpenCohort(ctx, cohorts.NewCohort{Queue: "q", Then: featuretest.Message("", "acme", "0")}))(t).ID
	checktest.Must(h.AddMembers(ctx, id, cohorts.NewMembers{Messages: []drivers.Message{message("member-of-eve", "job", "0", 0)}}))(t)
	h.Put(drivers.Message{ID: "tree", Job: "job", NotBefore: time.Now().Add(never)})
	w.tree = featuretest.Read[trees.Cancelled](h.Call("POST /v1/tree/cancel?id=tree", nil)).Mark
	h.Call("POST /webhooks/shop", "0", "X-Id", "event-id").OK()
	h.Call("POST /v1/queues/q/signals/signal-name", "").OK()
	h.Call("PUT /v1/schedules/schedule-of-eve", schedules.Definition{Queue: "q", Job: "own", Cron: "0 0 1 7 *", End: "2100-01-01"}).OK()
	checktest.OK(t, "pausing", h.Pause(ctx, worker.Pause{Queue: "q", Job: "paused-job"}))
	var marked peers.State // the memory broker finds each message, so it never needs a mark
	checktest.OK(t, "marking", errors.Join(marked.Cancel("q", worker.Mark{Target: worker.Target{ID: "cancelled-id"}, At: time.Now()}, peers.Terms{}),
		peers.Board.Add(ctx, peers.NewPlace(membership.Options{Bucket: w.Bucket(membership.Bucket)}), marked)))
	w.Pass(10 * time.Second)
	h.Call("POST /v1/customers/eve/pause", nil).OK()
	w.Pass(time.Minute)
	w.expect("before the event", func(row) bool { return true })
}

// expect checks which stores have their markers.
func (w *world) expect(when string, want func(row) bool) {
	w.T.Helper()
	for _, s := range features.Stores() {
		r, known := rows[s.Name]
		if !known {
			w.T.Errorf("the store %q has no row in the table of markers", s.Name)
		} else if r.inDatabase == (w.database != nil) && r.has(w, s) != want(r) {
			w.T.Errorf("%s, the store %q has its marker: %t", when, s.Name, !want(r))
		}
	}
}

func fate(f int) func(row) bool { return func(r row) bool { return r.fates&f != 0 } }

func shows(request, text string) func(*world, feature.Store) bool {
	return func(w *world, _ feature.Store) bool {
		answer := w.h.Call(request, nil)
		answer.OK()
		return strings.Contains(answer.Body, text)
	}
}

// eachValue calls visit for the values of a bucket.
func (w *world) eachValue(bucket string, visit func(key, value []byte)) {
	b := w.Bucket(bucket)
	keys, _, err := b.ListKeys(w.T.Context(), nil, "", drivers.MaxListed)
	checktest.OK(w.T, "listing "+bucket, err)
	for _, key := range keys {
		visit(key, checktest.Must(b.Get(w.T.Context(), key))(w.T))
	}
}

func inBucket(text string) func(*world, feature.Store) bool {
	return func(w *world, s feature.Store) (found bool) {
		w.eachValue(s.Bucket, func(_, value []byte) { found = found || strings.Contains(string(value), text) })
		return found
	}
}

// hasJournal finds a value that is not a signal, and does not expire soon.
func hasJournal(w *world, s feature.Store) (found bool) {
	w.eachValue(s.Bucket, func(key, _ []byte) {
		left := checktest.Must(w.Bucket(s.Bucket).TimeLeft(w.T.Context(), key))(w.T)
		found = found || (left > time.Hour && !bytes.HasPrefix(key, []byte("signal-")))
	})
	return found
}

func listsCohort(w *world, _ feature.Store) bool {
	for _, c := range featuretest.Read[api.List[cohort.Status]](w.h.Call("GET /v1/cohorts", nil)).Items {
		if strings.Contains(w.h.Call("GET /v1/cohorts/"+c.ID+"/members", nil).Body, "member-of-eve") {
			return true
		}
	}
	return false
}

func (w *world) hasFiles(dir string) bool {
	files, _ := os.ReadDir(filepath.Join(w.h.Config().Data, dir))
	return len(files) > 0
}

func inTable(from string) func(*world, feature.Store) bool {
	return func(w *world, _ feature.Store) bool { return w.database.Query("SELECT count(*) FROM "+from) != "0" }
}

func hasFile(name string) func(*world, feature.Store) bool {
	return func(w *world, _ feature.Store) bool {
		_, err := os.Stat(filepath.Join(w.h.Config().Data, name))
		return err == nil
	}
}

func onDisk(text string) func(*world, feature.Store) bool {
	return func(w *world, s feature.Store) (found bool) {
		data := os.DirFS(w.h.Config().Data)
		err := fs.WalkDir(data, s.Files[0], func(name string, f fs.DirEntry, err error) error {
			if err == nil && !f.IsDir() {
				found = found || strings.Contains(string(checktest.Must(fs.ReadFile(data, name))(w.T)), text)
			}
			return err
		})
		if !errors.Is(err, fs.ErrNotExist) {
			checktest.OK(w.T, "reading "+s.Files[0], err)
		}
		return found
	}
}
