package host_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	sdk "github.com/guesthand/guesthand/abi/guest"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// order is a message of a durable script, with its host and the server that it calls.
type order struct {
	*rig
	h    *running
	id   string
	url  string
	runs int // that the test has waited for

	mu    sync.Mutex
	calls []string // path and body
	token int      // the one that the server accepts
	down  string   // a path that fails
}

const orderConfig = quick + `
[store]
key = "file:store.key"
[handlers.order]
durable = { reads = ["URL/token", "URL/query"] }
timeout = "50s"
start_timeout = "2m"
config = { plan = "old" }
secrets = { KEY = "file:key" }
kv = {}
record = { share = 1.0 }
http = { allow = ["URL"], allow_private = ["127.0.0.1"], calls = 4 }
`

// newOrder starts a host with a script, and sends the message. changes are pairs of old and new text for the configuration.
func newOrder(t *testing.T, body string, changes ...string) *order {
	o := &order{}
	server := httptest.NewServer(o)
	t.Cleanup(server.Close)
	o.url = server.URL
	o.rig = newRig(t, strings.ReplaceAll(strings.NewReplacer(changes...).Replace(orderConfig), "URL", o.url))
	o.write("store.key", "sixteen or more random characters")
	o.write("key", "first-secret")
	o.deploy(body)
	o.id = o.h.send("order", "")
	return o
}

func (o *order) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	o.mu.Lock()
	defer o.mu.Unlock()
	token := fmt.Sprint("token-", o.token)
	given := r.Header.Get("Authorization") + strings.TrimPrefix(r.Header.Get("Cookie"), "id=") + r.URL.Query().Get("token")
	switch {
	case err != nil || r.URL.Path == o.down:
		w.WriteHeader(http.StatusInternalServerError)
	case r.URL.Path == "/token" || r.URL.Path == "/login":
		fmt.Fprint(w, token)
	case r.URL.Path == "/session":
		w.Header().Set("X-Cookie", "id="+token)
	case given != "" && given != token:
		w.WriteHeader(http.StatusUnauthorized)
	default:
		o.calls = append(o.calls, strings.TrimSpace(r.URL.Path[1:]+" "+string(body)))
	}
}

// serve changes what the server does.
func (o *order) serve(token int, down string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.token, o.down = token, down
}

func (o *order) write(name, text string) {
	if err := os.WriteFile(filepath.Join(o.dir, name), []byte(text), 0o600); err != nil {
		o.t.Fatal(err)
	}
}

// module returns a handler with the given body. Only one that names topPlan or topEnv reads settings at its top level.
func (o *order) module(body string) []byte {
	top := ""
	if strings.Contains(body, "topPlan") {
		top = `const topPlan = guesthand.config("plan");`
	}
	if strings.Contains(body, "topEnv") {
		top = `const topEnv = { names: guesthand.attribute("env").replaceAll("\0", " "), key: guesthand.attribute("env.KEY") };`
	}
	return sdk.JavaScript("order.js", fmt.Appendf(nil, `%s
const hour = 3600e3, url = %q;
const post = async (path, body = "", headers = {}) => {
  const response = await fetch(url + "/" + path, { method: "POST", body, headers });
  response.check();
  return response.text();
};
const sleep = (ms) => new Promise((done) => setTimeout(done, ms));
export default async function (m) { %s }`, top, o.url, body))
}

// deploy starts the host again with another script.
func (o *order) deploy(body string) {
	if o.h != nil {
		o.h.stop()
	}
	hosttest.Install(o.t, filepath.Join(o.dir, "plugins"), "order", o.module(body))
	o.h = o.start()
}

// reload applies the secrets as they are now, and pairs of old and new text for the configuration.
func (o *order) reload(changes ...string) {
	o.t.Helper()
	o.config = strings.NewReplacer(changes...).Replace(o.config)
	if _, _, errs := o.h.Reload(o.t.Context(), o.parse()); len(errs) > 0 {
		o.t.Fatal(errs)
	}
}

// next waits for a further run that is not retried, and expects its settlement.
func (o *order) next(settlement string) (row ledger.Row) {
	o.t.Helper()
	hosttest.Eventually(o.t, 4*patience, "a run", func() bool {
		for rows := o.h.history(o.id); o.runs < len(rows); {
			row = rows[o.runs]
			if o.runs++; row.Settlement != ledger.Retried {
				return true
			}
		}
		return false
	})
	if row.Settlement != settlement {
		o.t.Fatalf("want %s: %+v", settlement, row)
	}
	return row
}

// wake ends a sleep, and expects the next settlement.
func (o *order) wake(settlement string) ledger.Row {
	o.t.Helper()
	if err := o.h.Promote(o.t.Context(), "q", o.id); err != nil {
		o.t.Fatal(err)
	}
	return o.next(settlement)
}

func (o *order) replay(settlement string) {
	o.t.Helper()
	d, err := o.h.Dead(o.t.Context(), "q")
	if err == nil {
		err = d.ReplayDead(o.t.Context(), o.h.dead(o.id).Entry)
	}
	if err != nil {
		o.t.Fatal(err)
	}
	o.next(settlement)
}

func (o *order) signal(name, payload string) {
	o.t.Helper()
	if _, err := o.h.Signal(o.t.Context(), "q", name, []byte(payload)); err != nil {
		o.t.Fatal(err)
	}
}

// called expects the requests that have worked.
func (o *order) called(want ...string) {
	o.t.Helper()
	o.mu.Lock()
	defer o.mu.Unlock()
	if !slices.Equal(o.calls, want) {
		o.t.Errorf("calls %q, want %q", o.calls, want)
	}
}

const (
	charge = `await post("charge");`
	nap    = `await sleep(hour);`
	ship   = `await post("ship", "one");`
)

// A new version finishes a sleeping message only if it does what the old one did.
func TestDurableDeploy(t *testing.T) {
	t.Parallel()
	const shipAnew = `await post("ship", "two");`
	for name, tt := range map[string]struct{ next, shipper string }{
		"returns at once":           {`return;`, "one"},
		"returns before the sleep":  {charge, "one"},
		"throws":                    {`throw guesthand.permanent("no items");`, "one"},
		"asks for a delay":          {charge + `throw guesthand.delay("later", hour);`, "one"},
		"sleeps before the charge":  {nap + charge + nap + shipAnew, "one"},
		"does not sleep":            {charge + shipAnew, "one"},
		"waits instead of sleeping": {charge + `guesthand.awaitSignal("go", hour);` + shipAnew, "one"},
		"sleeps less":               {charge + `await sleep(hour / 2);` + shipAnew, "two"},
		"sleeps more":               {charge + `await sleep(2 * hour);` + shipAnew, "two"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newOrder(t, charge+nap+ship)
			o.next(ledger.Delayed)
			o.deploy(tt.next)
			o.wake(ledger.Acked)
			o.called("charge", "ship "+tt.shipper)
		})
	}
}

func TestDurableHostWithoutTheVersion(t *testing.T) {
	t.Parallel()
	o := newOrder(t, charge+nap+ship)
	o.next(ledger.Delayed)
	o.h.Shipping().Plugins.AwaitReports() // the version may still be on its way to the disk
	for _, dir := range []string{"modules", "versions"} {
		if err := os.RemoveAll(filepath.Join(o.dir, "data", dir)); err != nil {
			t.Fatal(err)
		}
	}
	o.deploy(`return;`)
	if err := o.h.Promote(t.Context(), "q", o.id); err != nil {
		t.Fatal(err)
	}
	hosttest.Eventually(t, 4*patience, "a second run", func() bool { return len(o.h.history(o.id)) > 1 })
	o.deploy(charge + nap + ship) // as another host has it
	if rows := o.h.end(o.id); rows[1].Outcome != "interrupted" {
		t.Errorf("%+v", rows)
	}
	o.called("charge", "ship one")
}

// A secret is replaced twice, and the second time there is also a new version.
func TestDurableNewSecret(t *testing.T) {
	t.Parallel()
	for name, call := range map[string]string{
		"query":                 `post("charge?key=" + key)`,
		"path":                  `post("charge/" + key)`,
		"body":                  `post("charge", JSON.stringify({ key }))`,
		"Base64 in the path":    `post("charge/" + btoa("user:" + key))`,
		"signature in the path": `post("charge/" + [...key].reduce((sum, c) => sum * 31 % 1e9 + c.charCodeAt(0), 7))`,
		"key of a value":        `(guesthand.kv.put(key.slice(0, 3), "x"), post("charge"))`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newOrder(t, `const key = guesthand.secret("KEY"); await `+call+";"+nap+nap+`await post("ship", key);`)
			o.next(ledger.Delayed)
			charged := o.calls[0]
			o.write("key", "second-secret")
			o.reload()
			o.wake(ledger.Delayed)
			o.write("key", "third-secret")
			o.deploy(`return;`)
			o.wake(ledger.Acked)
			o.called(charged, "ship third-secret")
		})
	}
}

// A further secret can switch on another call. That must not get the answer of the charge, which would then be made again.
func TestDurableSecretThatIsAdded(t *testing.T) {
	t.Parallel()
	o := newOrder(t, `await post(guesthand.secret("HOOK") ?? "charge");`+nap+ship)
	o.next(ledger.Delayed)
	o.reload(`KEY = "file:key"`, `KEY = "file:key", HOOK = "file:key"`)
	if row := o.wake(ledger.DeadLettered); strings.Contains(fmt.Sprint(row)+o.logs.String(), "first-secret") {
		t.Errorf("the secret is shown: %+v", row)
	}
	o.called("charge")
}

func TestDurableSettings(t *testing.T) {
	t.Parallel()
	for name, plan := range map[string]string{"in the run": `guesthand.config("plan")`, "at the top level": "topPlan"} {
		use := func(path string) string { return fmt.Sprintf("await post(%q, %s);", path, plan) }
		t.Run("stay, "+name, func(t *testing.T) {
			t.Parallel()
			o := newOrder(t, use("charge")+`const extra = () => guesthand.config("extra") ?? "unset"; extra();`+nap+
				use("ship")+`await post("mail", extra());`)
			o.next(ledger.Delayed)
			o.reload(`plan = "old"`, `plan = "new", extra = "set"`)
			o.wake(ledger.Acked)
			o.called("charge old", "ship old", "mail unset")
		})
		t.Run("stay although no call had them, "+name, func(t *testing.T) {
			t.Parallel()
			o := newOrder(t, plan+";"+charge+nap+use("ship"))
			o.next(ledger.Delayed)
			o.reload(`plan = "old"`, `plan = "new"`)
			o.wake(ledger.Acked)
			o.called("charge", "ship old")
		})
		t.Run("are corrected for a replay by the old version, "+name, func(t *testing.T) {
			t.Parallel()
			o := newOrder(t, plan+";"+charge+use("ship"), `plan = "old"`, `plan = "wrong"`, "max_attempts = 3", "max_attempts = 1",
				"calls = 4", "calls = 1")
			o.next(ledger.DeadLettered)
			o.reload(`plan = "wrong"`, `plan = "right"`)
			o.deploy(`return;`)
			o.replay(ledger.Acked)
			o.called("charge", "ship right")
		})
		t.Run("are not corrected in a call that was made, "+name, func(t *testing.T) {
			t.Parallel()
			o := newOrder(t, use("charge")+use("ship"), "max_attempts = 3", "max_attempts = 1", "calls = 4", "calls = 1")
			o.next(ledger.DeadLettered)
			o.reload(`plan = "old"`, `plan = "new"`)
			o.replay(ledger.Acked)
			o.called("charge old", "ship old")
		})
	}
}

// A token expires twice. Before the second time, a deploy and a changed setting leave the message to its old version.
func TestDurableTokenExpires(t *testing.T) {
	t.Parallel()
	for name, begin := range map[string]string{
		"header": `const token = await post("token"), call = (path) => post(path, topPlan, { Authorization: token });`,
		"query":  `const token = await post("token"), call = (path) => post(path + "?token=" + token, topPlan);`,
		"cookie": `const Cookie = (await fetch(url + "/session")).headers.get("X-Cookie"), call = (path) => post(path, topPlan, { Cookie });`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newOrder(t, begin+`await call("invoice");`+nap+`await call("remind");`+nap+nap+`await call("close");`)
			o.next(ledger.Delayed)
			o.serve(1, "")
			o.wake(ledger.Delayed)
			o.serve(1, "/token") // the journal's token is enough to get to the next sleep
			o.wake(ledger.Delayed)
			o.serve(2, "")
			o.reload(`plan = "old"`, `plan = "new"`)
			o.deploy(`return;`)
			o.wake(ledger.Acked)
			o.called("invoice old", "remind old", "close old")
		})
	}
}

// If a renewed answer sends the handler another way, the message goes on with the old one.
func TestDurableTokenThatChangesThePath(t *testing.T) {
	t.Parallel()
	o := newOrder(t, `const token = await post("token"); await post("invoice/" + token);`+nap+
		`await post("remind", "", { Authorization: token }).catch(() => {});`+nap+ship)
	o.next(ledger.Delayed)
	o.serve(1, "")
	o.wake(ledger.Delayed)
	o.wake(ledger.Acked)
	o.called("invoice/token-0", "ship one")
}

func TestDurableTokenFromAWrite(t *testing.T) {
	t.Parallel()
	o := newOrder(t, `const h = { Authorization: await post("login") }; await post("invoice", "", h);`+nap+`await post("remind", "", h);`)
	o.next(ledger.Delayed)
	o.serve(1, "")
	o.wake(ledger.DeadLettered)
	if reason := o.h.dead(o.id).Reason; !strings.Contains(reason, o.url+"/login; if that call changes nothing, list it in durable.reads") {
		t.Errorf("reason: %s", reason)
	}
	o.reload(`/token"`, `/login"`)
	o.replay(ledger.Acked)
	o.called("invoice", "remind")
}

func TestDurableCorrectedSignal(t *testing.T) {
	t.Parallel()
	const hear = charge + `const city = guesthand.awaitSignal("city", hour);`
	const label = `if (city === "Pariss" && guesthand.config("plan") === "old") throw guesthand.permanent("no such city"); await post("label", city);`
	for name, tt := range map[string]struct {
		body string
		want []string
	}{
		"is heard":           {hear + label, []string{"charge", "label Paris"}},
		"is heard past read": {hear + `await post("token");` + label, []string{"charge", "label Paris"}},
		"comes after a write": {hear + `await post("book", city);` + label,
			[]string{"charge", "book Pariss", "label Pariss"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newOrder(t, tt.body)
			o.next(ledger.Delayed)
			o.signal("city", "Pariss")
			o.next(ledger.DeadLettered)
			o.signal("city", "Paris")
			o.reload(`plan = "old"`, `plan = "new"`)
			o.replay(ledger.Acked)
			o.called(tt.want...)
		})
	}
}

// The first run ends for the whole sleep, whatever other timers there are.
func TestDurableLongSleepBegins(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		body  string
		hours time.Duration
	}{
		"30 days":            {`await sleep(720 * hour);`, 720},
		"beside a timer":     {`setTimeout(() => {}, 49e3); await sleep(72 * hour);`, 72},
		"beside an interval": {`const beat = setInterval(() => {}, 5e3); await sleep(3 * hour); clearInterval(beat);`, 3},
		"in short sleeps":    {`for (let i = 0; i < 720; i++) await sleep(10e3);`, 2},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := newOrder(t, charge+tt.body+ship)
			if row := o.next(ledger.Delayed); o.runs != 1 || row.Delay.Round(time.Hour) != tt.hours*time.Hour {
				t.Errorf("run %d: %+v", o.runs, row)
			}
			o.called("charge")
			o.wake(ledger.Acked)
			o.called("charge", "ship one")
		})
	}
}

func TestDurableSleepOfOverAYear(t *testing.T) {
	t.Parallel()
	o := newOrder(t, `await sleep(400 * 24 * hour);`)
	o.next(ledger.DeadLettered)
	if reason := o.h.dead(o.id).Reason; !strings.Contains(reason, "over the limit of 365 days") {
		t.Errorf("reason: %s", reason)
	}
}

// Both clocks count waits, so a loop of them ends.
func TestDurableClocksCountWaits(t *testing.T) {
	t.Parallel()
	o := newOrder(t, `const wall = Date.now(), steady = performance.now();
		for (let i = 0; i < 2; i++) guesthand.awaitSignal("never", 500);
		await post("waited", [Date.now() - wall >= 999, performance.now() - steady >= 999].join());`)
	o.h.end(o.id)
	o.called("waited true,true")
}

func TestDurableCallsCountForOneRun(t *testing.T) {
	t.Parallel()
	o := newOrder(t, `for (const n of [4, 4, 5]) { for (let i = 0; i < n; i++) await post("poll");`+nap+`}`, "max_attempts = 3", "max_attempts = 1")
	o.next(ledger.Delayed)
	o.wake(ledger.Delayed)
	o.wake(ledger.DeadLettered)
	o.called(slices.Repeat([]string{"poll"}, 12)...)
}

// A message sleeps, waits, fails and succeeds. The last two runs are recorded, each with all that came before.
func TestDurableCompare(t *testing.T) {
	t.Parallel()
	const (
		a, b = `await post("query", "a");`, `await post("query", "b");`
		wait = `await post("label", guesthand.awaitSignal("city", hour) + Date.now() + Math.random());`
		last = `if (m.attempt < 4) throw new Error("not yet");` + ship
	)
	o := newOrder(t, a+b+charge+nap+wait+last)
	o.next(ledger.Delayed)
	o.wake(ledger.Delayed)
	o.signal("city", "Paris")
	o.next(ledger.Acked)
	o.h.stop()
	c := o.parse()
	var runs []*records.Run
	for run, err := range records.Read(records.Dir(c), "order") {
		if err != nil {
			t.Fatal(err)
		}
		runs = append(runs, run)
	}
	if len(runs) != 2 || runs[0].RunID == runs[1].RunID {
		t.Fatalf("records: %+v", runs)
	}
	e, err := engine.New(engine.Options{CacheDir: filepath.Join(c.Data, "cache")})
	if err != nil {
		t.Fatal(err)
	}
	granted, closeHTTP := plugindir.WithHTTP(plugindir.EngineConfig(c.Handlers["order"]), c.Handlers["order"], nil)
	defer closeHTTP()
	for _, tt := range []struct{ body, differs string }{
		{a + b + charge + nap + wait + last, ""},
		{b + a + charge + nap + wait + last, ""},
		{a + b + charge + `await sleep(2 * hour);` + wait + last, "sleep"},
		{a + b + charge, "call"},
		{a + b + charge + nap + `guesthand.awaitSignal("new", hour);` + wait + last, "call"},
	} {
		p := &records.Replayer{Engine: e, Wasm: o.module(tt.body), Config: granted}
		for _, run := range runs {
			did, _, err := p.Replay(t.Context(), run, slog.New(slog.DiscardHandler))
			if err != nil {
				t.Fatal(err)
			}
			changes := records.Compare(&run.Record, did)
			if found := slices.ContainsFunc(changes, func(c records.Change) bool { return c.What == tt.differs }); !found && (tt.differs != "" || changes != nil) {
				t.Errorf("%s\nchanges %+v, want %q", tt.body, changes, tt.differs)
			}
		}
		p.Close()
	}
	if err := e.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

// slowFinder wakes messages only when two are asked for at once, and cannot find one of them.
type slowFinder struct {
	drivers.Queue
	drivers.Finder
	meet chan struct{}
}

func (q slowFinder) PromoteWaiting(ctx context.Context, id string) ([]*drivers.Delivery, error) {
	select {
	case q.meet <- struct{}{}:
	case <-q.meet:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if id == "far" {
		return nil, errors.New("too far back")
	}
	return q.Finder.PromoteWaiting(ctx, id)
}

func TestSignalSaysWhomItHasNotWoken(t *testing.T) {
	t.Parallel()
	const body = `guesthand.awaitSignal("go", hour);`
	o := newOrder(t, body)
	o.next(ledger.Delayed)
	meet := make(chan struct{})
	o.wrap = func(q drivers.Queue) drivers.Queue { return slowFinder{q, q.(drivers.Finder), meet} }
	o.deploy(body)
	far := o.h.send("order", "", "Guesthand-Id", "far")
	hosttest.Eventually(t, 4*patience, "the second wait", func() bool { return len(o.h.history(far)) > 0 })
	got, err := o.h.Wake(t.Context(), "q", "go", nil)
	if err != nil || !slices.Equal(got.Waited, []string{o.id, "far"}) || !slices.Equal(got.NotWoken, []string{"far"}) ||
		!strings.Contains(got.Why, "too far back") {
		t.Errorf("%+v, %v", got, err)
	}
}
