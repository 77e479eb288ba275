package shipping_test

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	feature "github.com/guesthand/guesthand/host/internal/features/customers"
	"github.com/guesthand/guesthand/host/internal/fleet/resttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// Each token's value is its name.
const shopConfig = `
drain = "300ms"
%s
[store]
handlers = true
key = "env:key"
%s
[queues.q]
broker = "b"
%s
[plans.basic]
timeout = "5m"
kv = { max_keys = 100, max_bytes = "1MiB" }
send = ["q", "q/notify"]
[handlers.notify]
record = { share = 1.0 }
[ledger]
payloads = "4KiB"
[admin]
listen = %q
[admin.tokens]
backend = { token = "env:backend", roles = ["send", "operate", "deploy"], plans = ["basic"], customer = "*" }
acme = { token = "env:acme", roles = ["send", "operate", "deploy"], plans = ["basic"], customer = "acme" }
`

const fairQueue = "fair = 'header:Customer'\nlease = '3s'"

// cloudflareStore and cloudflareQueue are what that broker needs. It cannot list its messages.
const cloudflareStore, cloudflareQueue = "broker = 's'\n[brokers.s]\ndriver = 'embedded'", "lease = '6m'"

// The payload is what to do, and a text that the handler puts everywhere.
const shopHandler = `export default async (m) => {
  const [verb, text] = m.text.split(" ");
  console.log("log " + text);
  if (m.job !== "notify") guesthand.kv.put(verb, text);
  if (verb === "die") throw guesthand.permanent("died " + text);
  if (verb === "once" && guesthand.kv.create("seen " + text, "")) throw guesthand.permanent("died " + text);
  if (verb === "wait") throw guesthand.delay("later " + text, 86400000);
  if (verb === "pause") throw guesthand.pause("enough " + text, 86400000);
  if (verb === "hang") await new Promise((done) => setTimeout(done, 240000));
  if (verb === "slow") await new Promise((done) => setTimeout(done, 2000));
  if (verb === "tell") guesthand.send({ queue: "q", job: "notify", payload: "ok " + text });
  return verb === "big" ? text.repeat(30000) : text;
}`

// shop is a host of a product with customers.
type shop struct {
	*sitetest.Site
	address string
	process *sitetest.Process
}

// newShop returns a host that does not run yet. The arguments are parts of its configuration.
func newShop(t *testing.T, broker, store, queue string) *shop {
	s := &shop{address: drivertest.FreeAddress(t)}
	s.Site = sitetest.New(t, fmt.Sprintf(shopConfig, broker, store, queue, s.address))
	s.Write(".env", "key=the-key-of-this-test\nbackend=backend\nacme=acme")
	s.Write("handler.js", shopHandler)
	s.BuildFor("handler.js", "notify")
	return s
}

func (s *shop) start() { s.process = s.Start() }

func (s *shop) ship(job, customer string) {
	s.T.Helper()
	s.Write("secret", "secret-of-"+customer)
	s.Must("deploy", "handler.wasm", "--job", job, "--plan", "basic", "--customer", customer, "--secret-file", "API_KEY=secret", "--timeout", "1m")
}

// call sends a request with a token, and expects a status.
func (s *shop) call(token, method, path, body string, status int) string {
	s.T.Helper()
	r, err := http.NewRequestWithContext(s.T.Context(), method, "http://"+s.address+path, strings.NewReader(body))
	if err != nil {
		s.T.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+token)
	r.Close = true
	res, err := http.DefaultClient.Do(r)
	if err != nil {
		s.T.Fatal(err)
	}
	defer res.Body.Close()
	answer, err := io.ReadAll(res.Body)
	if err != nil || (status != 0 && res.StatusCode != status) {
		s.T.Fatalf("%s %s with token %s: status %d, error %v, want %d: %s", method, path, token, res.StatusCode, err, status, answer)
	}
	return string(answer)
}

// await waits until the answer to a GET has a text.
func (s *shop) await(path, text string) {
	s.T.Helper()
	hosttest.Eventually(s.T, sitetest.Patience, path+" to have "+text, func() bool {
		answer, err := s.Get(path)
		return err == nil && strings.Contains(answer, text)
	})
}

// run sends a message, and waits until its first run is in a ledger.
func (s *shop) run(job, payload string) (id string) {
	s.T.Helper()
	id = s.Posted(job, nil, payload)
	s.await("/v1/runs?id="+id, id)
	return id
}

// fill gives a customer a bit of everything, with a marker in it.
func (s *shop) fill(job, marker string) (ids []string) {
	s.T.Helper()
	for _, verb := range []string{"ok", "big", "die", "wait", "tell"} {
		ids = append(ids, s.run(job, verb+" "+marker))
	}
	s.await("/v1/runs?job=notify", marker)
	return append(ids, s.Posted(job, http.Header{"Guesthand-Not-Before": {"2100-01-01T00:00:00Z"}}, "ok "+marker))
}

// shown returns the answers of all routes that read, for the socket or for a token.
func (s *shop) shown(token, job string, ids []string) string {
	s.T.Helper()
	text, err := s.Get("/v1/openapi.json")
	var doc struct {
		Paths map[string]map[string]json.RawMessage
	}
	if err != nil || json.Unmarshal([]byte(text), &doc) != nil {
		s.T.Fatalf("read the routes: %v in %.200s", err, text)
	}
	paths := []string{"/v1/handlers/" + job + "/value?key=ok"}
	for path, methods := range doc.Paths {
		if methods["get"] == nil || path == "/v1/live" || path == "/v1/openapi.json" {
			continue
		}
		for _, id := range ids {
			paths = append(paths, strings.NewReplacer("{queue}", "q", "{job}", job, "{id}", id).Replace(path))
		}
	}
	var all strings.Builder
	for _, path := range slices.Compact(slices.Sorted(slices.Values(paths))) {
		if token != "" {
			text = s.call(token, "GET", path, "", 0)
		} else if text, err = s.Get(path); err != nil {
			s.T.Fatal(err)
		}
		fmt.Fprintf(&all, "%s: %s\n", path, strings.ReplaceAll(text, "\n", " "))
	}
	return all.String()
}

func (s *shop) holdings(customer string) feature.Holdings {
	s.T.Helper()
	out, _, status := s.Do("customers", "erase", customer, "--json")
	all := sitetest.Lines[feature.Holdings](s.T, out)
	if status != sitetest.ExitUsage || len(all) != 1 {
		s.T.Fatalf("erase without --yes has the status %d, and printed %q", status, out)
	}
	return all[0]
}

// disk returns the files that have runs and results.
func (s *shop) disk() string {
	s.T.Helper()
	var all []byte
	for _, pattern := range []string{"*.db*", "records/*/*"} {
		names, err := filepath.Glob(filepath.Join(s.Dir, "data", pattern))
		for i := 0; i < len(names) && err == nil; i++ {
			var data []byte
			data, err = os.ReadFile(names[i])
			all = append(all, data...)
		}
		if err != nil {
			s.T.Fatal(err)
		}
	}
	return string(all)
}

// redisData returns all keys of a server with their values.
func redisData(t *testing.T, server *redistest.Server) string {
	t.Helper()
	return redisEval(t, server, "local all = {} for _, k in ipairs(redis.call('KEYS', '*')) do "+
		"all[#all+1] = k .. (redis.call('DUMP', k) or '') end return table.concat(all)")
}

// redisEval runs a script that returns a string.
func redisEval(t *testing.T, server *redistest.Server, script string) string {
	t.Helper()
	c, err := net.Dial("tcp", server.Addr)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	size, answer := 0, bufio.NewReader(c)
	if _, err = fmt.Fprintf(c, "EVAL \"%s\" 0\r\n", script); err == nil {
		_, err = fmt.Fscanf(answer, "$%d\r\n", &size)
	}
	data, readErr := io.ReadAll(io.LimitReader(answer, int64(size)))
	if err != nil || readErr != nil {
		t.Fatalf("run a script in Redis: %v, %v", err, readErr)
	}
	return string(data)
}

func lacks(t *testing.T, where, text, marker string) {
	t.Helper()
	if i := strings.Index(text, marker); i >= 0 {
		line := strings.LastIndex(text[:i], "\n") + 1
		t.Errorf("%s has %s: %.80q ... %q", where, marker, text[line:], text[max(0, i-200):min(len(text), i+60)])
	}
}

func has(t *testing.T, where, text, marker string) {
	t.Helper()
	if !strings.Contains(text, marker) {
		t.Errorf("%s lacks %s: %.1000q", where, marker, text)
	}
}

const eveMarker, acmeMarker = "marker-of-eve", "marker-of-acme"

func TestEraseWithAHostAway(t *testing.T) {
	t.Parallel()
	server, database := redistest.Start(t, "rdbcompression no"), pgtest.Start(t)
	broker := fmt.Sprintf("[brokers.b]\ndriver = 'redis'\nurl = %q\n[history]\nurl = %q", server.URL, database.URL)
	here, away := newShop(t, broker, "", fairQueue), newShop(t, broker, "", fairQueue)
	here.Restless("the other customer's delayed messages stay")
	history := func() string { return database.Query("SELECT stored_runs::text FROM guesthand_history.stored_runs") }
	away.Must("migrate")
	away.start()
	away.ship("eve-sync", "eve")
	away.ship("acme-sync", "acme")
	eves, acmes := away.fill("eve-sync", eveMarker), away.fill("acme-sync", acmeMarker)
	hosttest.Eventually(t, sitetest.Patience, "runs in the history", func() bool { return strings.Contains(history(), acmeMarker) })
	database.Kill() // so the host leaves with runs that it has not handed over, and with one in progress
	eves, acmes = append(eves, away.fill("eve-sync", eveMarker)...), append(acmes, away.run("acme-sync", "ok "+acmeMarker))
	eves = append(eves, away.Posted("eve-sync", nil, "hang "+eveMarker))
	away.await("/v1/logs?id="+eves[len(eves)-1], eveMarker)
	away.process.Kill()
	database.Restart()

	here.start()
	eves = append(eves, here.run("eve-sync", "die "+eveMarker), here.Posted("eve-sync", nil, "hang "+eveMarker))
	here.await("/v1/logs?id="+eves[len(eves)-1], eveMarker)
	here.await("/v1/overview", "died "+eveMarker)
	acmeBefore, eveBefore := here.holdings("acme"), here.holdings("eve")
	if h := eveBefore; len(h.Handlers) != 1 || h.Secrets != 1 || h.Values != 6 || h.Waiting < 4 || h.Dead != 3 || h.Results < 7 || h.History < 6 {
		t.Errorf("erase would delete %+v", h)
	}
	has(t, "Redis", redisData(t, server), eveMarker)
	has(t, "the disk", away.disk(), eveMarker)

	here.Says("customers erase eve --yes", 0, "eve is erased")
	lacks(t, "an answer", here.shown("", "eve-sync", eves), eveMarker)
	lacks(t, "the history", history(), eveMarker)
	lacks(t, "the disk", here.disk(), eveMarker)
	hosttest.Eventually(t, sitetest.Patience, "the killed host's message to end", func() bool { return here.Queue("q").InFlight == 0 })
	lacks(t, "Redis", redisData(t, server), eveMarker)
	here.ship("eve-sync", "eve")
	again := here.run("eve-sync", "ok second-life")

	away.start()
	hosttest.Eventually(t, sitetest.Patience, "the last runs in the history", func() bool { return strings.Contains(history(), acmes[len(acmes)-1]) })
	for _, s := range []*shop{here, away} {
		shown := s.shown("", "eve-sync", eves)
		lacks(t, "an answer after the return", shown, eveMarker)
		lacks(t, "an answer after the return", shown, "deleted runs")
		has(t, "an answer", shown, "second-life")
		lacks(t, "the disk", s.disk(), eveMarker)
	}
	has(t, "the disk", away.disk(), acmeMarker)
	lacks(t, "the history after the return", history(), eveMarker)
	lacks(t, "Redis after the return", redisData(t, server), eveMarker)
	lacks(t, "the log", away.process.All(), "the history lacks runs")
	if runs := sitetest.Lines[ledger.Row](t, here.Must("runs", "--customer", "eve", "--json")); len(runs) != 1 || runs[0].ID != again {
		t.Errorf("eve has the runs %+v, want only the one after the erasure", runs)
	}
	for _, id := range eves {
		has(t, "an erased message", here.call("backend", "GET", "/v1/messages/"+id, "", http.StatusOK), `"state":"unknown"`)
	}
	want := acmeBefore.Counts
	want.Runs, want.History = 7, 7
	if got := here.holdings("acme"); got.Counts != want || got.Secrets != 1 {
		t.Errorf("acme has %+v, want %+v", got, want)
	}
	has(t, "a large result", here.call("acme", "GET", "/v1/messages/"+acmes[1], "", http.StatusOK), strings.Repeat(acmeMarker, 30000))
	here.Says("usage --customer eve", 0, "eve-sync")
	here.process.WaitFor(`"method":"DELETE","path":"/v1/customers/eve","status":200`)
}

// A host that hangs finishes its run when it wakes, before it has read of the erasure.
func TestEraseAgainAfterACrashWhileAHostHangs(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, "rdbcompression no")
	broker := fmt.Sprintf("[brokers.b]\ndriver = 'redis'\nurl = %q", server.URL)
	here, hanging := newShop(t, broker, "", fairQueue), newShop(t, broker, "", fairQueue)
	hanging.start()
	hanging.ship("eve-sync", "eve")
	id := hanging.Posted("eve-sync", nil, "slow "+eveMarker)
	hanging.await("/v1/logs?id="+id, eveMarker)
	hanging.process.Signal(syscall.SIGSTOP)
	here.start()
	first := here.Command("customers", "erase", "eve", "--yes")
	if err := first.Start(); err != nil {
		t.Fatal(err)
	}
	here.process.WaitFor("plugin removed") // the erasure now waits for the hanging host
	here.process.Kill()
	t.Logf("the first erasure has ended with: %v", errors.Join(first.Process.Kill(), first.Wait()))
	here.start()
	here.Says("customers erase eve --yes", 0, "eve is erased")
	hanging.process.Signal(syscall.SIGCONT)
	var left string
	defer func() { lacks(t, "Redis or an answer", left, eveMarker) }() // says where the marker is
	hosttest.Eventually(t, sitetest.Patience, "the marker to be gone", func() bool {
		q := hanging.Queue("q")
		left = redisData(t, server) + "\n" + hanging.shown("", "eve-sync", []string{id})
		return q.Here+q.InFlight+q.Depth == 0 && !strings.Contains(left, eveMarker)
	})
}

func TestEraseOnOtherBrokers(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"embedded", "nats", "postgres", "cloudflare"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			store, queue, lists := "", "", name != "cloudflare"
			if !lists {
				store, queue = cloudflareStore, cloudflareQueue
			}
			s := newShop(t, sitetest.EveryBroker[name].Start(t), store, queue)
			s.Restless("only the next census forgets the bytes of the customer that has left", resttest.Bytes)
			if !lists {
				s.Restless("the broker cannot delete the delayed message of the erased customer")
			}
			s.start()
			s.ship("eve-sync", "eve")
			s.ship("acme-sync", "acme")
			eves := []string{s.run("eve-sync", "big "+eveMarker), s.run("eve-sync", "die "+eveMarker), s.run("eve-sync", "wait "+eveMarker)}
			if lists { // the list of batches quotes the cause
				cause := sitetest.Lines[struct{ Items []struct{ ID string } }](t, s.call("backend", "GET", "/v1/causes", "", http.StatusOK))[0].Items[0]
				_, batch := s.Post("/v1/batches", nil, fmt.Sprintf(`{"verb": "replay", "queue": "q", "cause": %q, "wait": "1h"}`, cause.ID))
				has(t, "the batch", batch, eveMarker)
			}
			s.run("acme-sync", "die "+acmeMarker)
			s.Must("pause", "q")
			eves = append(eves, s.Posted("eve-sync", nil, "ok "+eveMarker))
			acmes := s.Posted("acme-sync", nil, "ok "+acmeMarker)

			answer := s.call("backend", "DELETE", "/v1/customers/eve", "", http.StatusOK)
			if !lists {
				has(t, "the answer", answer, "on delivery")
			}
			lacks(t, "an answer", s.shown("", "eve-sync", eves), eveMarker)
			s.ship("eve-sync", "globex")
			s.Must("resume", "q")
			s.Ran(acmes)
			s.run("eve-sync", "ok second-life")
			hosttest.Eventually(t, sitetest.Patience, "the queue to drain", func() bool {
				q := s.Queue("q")
				return !lists || q.Depth+q.Delayed+q.Here == 0
			})
			shown := s.shown("", "eve-sync", eves)
			lacks(t, "an answer", shown, eveMarker)
			has(t, "an answer", shown, "died "+acmeMarker)
			lacks(t, "the disk", s.disk(), eveMarker)
		})
	}
}

func TestPauseAndReplayOfACustomer(t *testing.T) {
	t.Parallel()
	s := newShop(t, sitetest.EveryBroker["redis"].Start(t), "", fairQueue)
	s.start()
	s.ship("acme-a", "acme")
	letter := s.run("acme-a", "once a")
	all := sitetest.Lines[feature.Customer](t, s.Must("customers", "--json"))
	if len(all) != 1 || fmt.Sprint(all[0].Customer, all[0].Handlers, all[0].Dead, all[0].Runs) != "acme[acme-a] 1 1" {
		t.Errorf("the customers are %+v", all)
	}
	s.Must("customers", "pause", "acme")
	s.Says("customers replay acme", 0, "acme: 1")
	s.run("notify", "ok b") // the queue goes on for others
	s.Says("customers --customer acme", 0, "acme      yes")
	if runs, dead := s.Runs("--customer", "acme"), s.Dead("q"); len(runs) != 1 || len(dead) != 0 {
		t.Errorf("during the pause, acme has %d runs and the queue %d dead letters, want 1 and 0", len(runs), len(dead))
	}
	s.Says("customers resume acme", 0, "acme is resumed")
	s.await("/v1/messages/"+letter, `"state":"succeeded"`)
}

func TestNothingReachesTheNextOwnerOfAName(t *testing.T) {
	t.Parallel()
	s := newShop(t, sitetest.EveryBroker["cloudflare"].Start(t), cloudflareStore, cloudflareQueue)
	s.Restless("the broker cannot delete the message that has paused its handler")
	s.start()
	s.ship("sync", "eve")
	eves := []string{s.run("sync", "ok "+eveMarker), s.run("sync", "pause "+eveMarker)}
	s.Must("pause", "q")
	eves = append(eves, s.Posted("sync", nil, "ok "+eveMarker))
	s.Must("remove", "sync")
	s.ship("sync", "acme")
	s.Must("resume", "q")
	s.await("/v1/queues/q/dead", eves[2])
	s.Must("dead", "replay", "q", eves[2])
	s.await("/v1/queues/q/dead", `"replays":1`)
	s.run("sync", "ok "+acmeMarker)
	shown := s.shown("acme", "sync", eves)
	lacks(t, "an answer for the next owner", shown, eveMarker)
	has(t, "an answer for the next owner", shown, acmeMarker)
	lacks(t, "the letters of the next owner", s.call("backend", "GET", "/v1/queues/q/dead?customer=acme", "", http.StatusOK), eveMarker)

	s.call("acme", "POST", "/v1/queues/q/pause?job=sync", "", http.StatusOK)
	s.Must("remove", "sync")
	s.ship("sync", "acme")
	s.run("sync", "ok again")
	s.call("backend", "DELETE", "/v1/customers/eve", "", http.StatusOK)
	lacks(t, "an answer after the erasure", s.shown("", "sync", eves), eveMarker)
}

// Only an empty page ends a list, so the letters that a token does not see must not fill one.
func TestLettersOfAnEarlierOwnerFillNoPage(t *testing.T) {
	t.Parallel()
	s := newShop(t, sitetest.EveryBroker["cloudflare"].Start(t), cloudflareStore, cloudflareQueue)
	s.Restless("only the next census forgets the bytes of the customer that has left", resttest.Bytes)
	s.start()
	s.Must("pause", "q")
	eves := s.Posted("sync", http.Header{"Customer": {"acme"}}, "ok "+eveMarker)
	s.ship("sync", "eve")
	s.Must("remove", "sync")
	s.ship("sync", "acme")
	s.Must("resume", "q")
	s.await("/v1/queues/q/dead", eves)
	s.await("/v1/queues/q/dead", s.run("sync", "die "+acmeMarker))
	has(t, "the first page", s.call("acme", "GET", "/v1/queues/q/dead?limit=1", "", http.StatusOK), acmeMarker)
}

func TestStoredValues(t *testing.T) {
	t.Parallel()
	s := newShop(t, sitetest.Embedded, "", "")
	s.start()
	s.ship("acme-sync", "acme")
	if out := s.Must("values", "acme-sync"); out != "" {
		t.Errorf("a new handler has the keys %q", out)
	}
	for _, payload := range []string{"order:1 tea", "order:2 \x1b[2J", "a/b&c coffee"} {
		s.run("acme-sync", payload)
	}
	if got := strings.Fields(s.Must("values", "acme-sync", "--prefix", "order:")); len(got) != 2 {
		t.Errorf("the keys with a prefix are %q, want two", got)
	}
	s.Says("values acme-sync a/b&c", 0, "coffee")
	lacks(t, "the output", s.Must("values", "acme-sync", "order:2"), "\x1b")
	s.Says("values acme-sync order:1 --delete", 0, "deleted order:1")
	s.Says("values acme-sync order:1", sitetest.ExitNotFine, "has no value")
	s.Says("values acme-sync --delete", sitetest.ExitUsage, "needs a key")
	s.Says("values notify", sitetest.ExitNotFine, "knows no handler")
	s.process.WaitFor("/v1/handlers/acme-sync/value?key=order%3A1")
}

func TestPageOfCustomers(t *testing.T) {
	t.Parallel()
	s := newShop(t, sitetest.Embedded, "", "")
	s.start()
	s.ship("eve-sync", "eve")
	s.run("eve-sync", "once <b>tea</b>")
	b := sitetest.Browse(t, "http://"+s.address)
	b.Until(`(sessionStorage.setItem('guesthand-token', 'backend'), setTimeout(() => location.reload()), true)`)
	b.Sees("Overview", "eve-sync")
	b.Follow("Customers")
	b.Follow("eve-sync")
	b.Follow("Values")
	b.Sees("seen <b>tea</b>")
	b.Click("Show")
	b.Until(`document.querySelector('main pre') !== null`)
	b.Inspect("#/customers", "#/values/eve-sync")
	b.Open("#/customers")
	b.Click("Replay")
	b.Press("#confirm-yes")
	b.Sees("Replayed 1 dead letter")
	b.Click("Pause")
	b.Click("Resume")
	s.await("/v1/runs", `"outcome":"success"`)
	b.Open("#/values/eve-sync?prefix=seen")
	b.Click("Delete")
	b.Press("#confirm-yes")
	b.Sees("no such value")
	b.Open("#/customers")
	b.Click("Erase")
	b.Sees("1 handler, 1 secret, 0 schedules, 1 stored value")
	b.Until(`Boolean(document.querySelector('#confirm-typed').value = 'eve')`)
	b.Press("#confirm-yes")
	b.Sees("eve is erased", "There is no such customer")
}
