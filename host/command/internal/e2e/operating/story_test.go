package operating_test

import (
	"bufio"
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/ledger"
)

// Each token's value is its name.
const shopConfig = `%s
[queues.shop]
broker = "b"
retry = { max_attempts = 1 }
[queues.post]
broker = "b"
[ledger]
payloads = "4KiB"
[handlers.order]
send = ["post", "shop"]
[admin]
listen = %q
token = "env:admin"
[admin.tokens]
send = { token = "env:send", roles = ["send"] }
read = { token = "env:read", roles = ["read"] }
inspect = { token = "env:inspect", roles = ["inspect"] }
shop = { token = "env:shop", roles = ["inspect", "send"], queues = ["shop"] }
post = { token = "env:post", roles = ["inspect", "send"], queues = ["post"] }
`

const shopHandler = `export default (message) => {
  const order = message.json();
  if (!order.number) return;
  console.warn("low stock for " + order.note);
  if (order.invalid) {
    const issues = [{ path: [order.invalid], message: "Required" }];
    throw new TypeError(JSON.stringify(issues, null, 2));
  }
  if (order.several) throw new AggregateError([new RangeError("no stock"), "no address"], "cannot ship");
  if (order.parts) {
    const cohort = guesthand.openCohort({ queue: "shop", job: "pack" });
    guesthand.send({ queue: "shop", job: "pack", payload: {}, cohort });
    guesthand.sendNow({ queue: "shop", job: "pack", payload: {} });
  } else {
    guesthand.send({ queue: "post", job: "receipt", payload: {} });
  }
};
`

const (
	orderNumber = "ORD-4711"
	orderMarkup = "<script>hacked=1</script><img src=x onerror=hacked=2>"
	// orderPayload has a number that JavaScript would round, an escape sequence, and a forged line.
	orderPayload = `{"number":"` + orderNumber + `","account":12345678901234567890,"none":[],"note":"` + orderMarkup + `\u001b[31m\nparent: forged"}`
)

// shop is two hosts. Only the first one serves the API, and only the second one runs orders.
type shop struct {
	*sitetest.Site
	address string
	order   string // the id of the order with orderNumber
}

func startShop(t *testing.T) shop {
	address := drivertest.FreeAddress(t)
	broker := sitetest.EveryBroker["nats"].Start(t)
	front := sitetest.New(t, fmt.Sprintf(shopConfig, broker, address))
	back := sitetest.New(t, fmt.Sprintf(shopConfig, broker, "none"))
	jobs := []string{"order", "receipt", "pack"}
	for _, s := range []*sitetest.Site{front, back} {
		s.Write(".env", "admin=admin\nsend=send\nread=read\ninspect=inspect\nshop=shop\npost=post\n")
	}
	front.Write("shop.js", shopHandler)
	front.BuildFor("shop.js", jobs...)
	wasm, err := os.ReadFile(front.Plugin("order.wasm"))
	if err != nil {
		t.Fatal(err)
	}
	for _, job := range jobs {
		back.Put(job+".wasm", wasm)
	}
	front.Start()
	front.Must("pause", "shop", "--here")
	back.Start()
	back.Must("pause", "post", "--here")
	front.AwaitHosts(2)
	front.SendTo("shop", "order", `{"number":"ORD-1","note":"another"}`)
	s := shop{front, address, front.SendTo("shop", "order", orderPayload)}
	s.awaitRuns(4)
	return s
}

func (s shop) awaitRuns(n int) {
	s.T.Helper()
	hosttest.Eventually(s.T, sitetest.Patience, fmt.Sprint(n, " runs"), func() bool { return len(s.Runs()) == n })
}

// get returns the answer to a request, or the first event of a stream.
func (s shop) get(token, path string) string {
	s.T.Helper()
	r, err := http.NewRequestWithContext(s.T.Context(), http.MethodGet, "http://"+s.address+path, nil)
	if err != nil {
		s.T.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+token)
	res, err := (&http.Client{Timeout: sitetest.Patience}).Do(r)
	if err != nil {
		s.T.Fatal(err)
	}
	defer res.Body.Close()
	var text []byte
	if body := bufio.NewReader(res.Body); res.Header.Get("Content-Type") == "text/event-stream" {
		for err == nil && !bytes.HasPrefix(text, []byte("data:")) {
			text, err = body.ReadBytes('\n')
		}
	} else {
		text, err = io.ReadAll(body)
	}
	if err != nil {
		s.T.Fatal(err)
	}
	return string(text)
}

// The steps share their hosts, and later ones add messages.
func TestWhatHappenedToAnOrder(t *testing.T) {
	awaitBrowser(t)
	s := startShop(t)
	s.Restless("a delayed message stays")
	for _, step := range []struct {
		name string
		run  func(*testing.T, shop)
	}{{"commands", orderByCommands}, {"cohorts", orderWithCohort}, {"browser", orderInBrowser}, {"tokens", orderHiddenFromTokens}} {
		t.Run(step.name, func(t *testing.T) { step.run(t, shop{&sitetest.Site{T: t, Dir: s.Dir}, s.address, s.order}) })
	}
}

func orderByCommands(t *testing.T, s shop) {
	found := sitetest.Lines[ledger.Row](t, s.Must("runs", "--search", orderNumber, "--json"))
	if len(found) != 1 || found[0].ID != s.order {
		t.Fatalf("runs --search %s = %+v, want one run of %s", orderNumber, found, s.order)
	}
	order := found[0]
	s.Says("runs --id "+order.ID, 0, orderPayload, "low stock for "+orderMarkup, "on "+order.Worker, "version "+order.Digest[:12], "ms of CPU time",
		"follow-up: "+order.ID+".0  post/receipt  success, acked")
	s.Says("logs --id "+order.ID+" --level warn", 0, "low stock for "+orderMarkup)
	s.Says("runs --id "+order.ID+".0", 0, "parent: "+order.ID+"  shop/order  success, acked")
	if receipt := s.One(order.ID + ".0"); receipt.Worker == order.Worker {
		t.Errorf("both runs were on %s, want two hosts", order.Worker)
	}
	if out := s.Must("runs", "--id", order.ID); strings.Contains(out, "\x1b") || strings.Contains(out, "\nparent: forged") {
		t.Errorf("runs --id prints %q, want no escape sequence and no forged line", out)
	}
}

func orderWithCohort(t *testing.T, s shop) {
	before := len(s.Runs())
	id := s.SendTo("shop", "order", `{"number":"ORD-2","parts":true}`)
	s.awaitRuns(before + 4)
	links := s.One(id).Links
	if links == nil || len(links.Opened) != 1 || len(links.FollowUps) != 2 {
		t.Fatalf("the order has the links %+v, want one cohort, its member, and the message that was sent at once", links)
	}
	cohort := links.Opened[0]
	member := links.FollowUps[1].ID
	s.Says("runs --id "+member, 0, "parent: "+id, "member of cohort: "+cohort)
	s.Says("runs --id "+cohort+".end", 0, "parent: "+id, "closes cohort: "+cohort)
	answer := s.get("shop", "/v1/messages/"+member)
	for _, want := range []string{`"cohort":"` + cohort, `"parent":{"queue":"shop","job":"order","id":"` + id} {
		if !strings.Contains(answer, want) {
			t.Errorf("a token for the queue gets %s, want %s in it", answer, want)
		}
	}
}

func orderInBrowser(t *testing.T, s shop) {
	b := sitetest.Browse(t, "http://"+s.address+"/")
	sitetest.Do(b, chromedp.SendKeys("#token-value", "admin"))
	sitetest.Do(b, chromedp.Click("#token button"))
	b.Until("document.querySelector('main .switch [aria-current]')?.innerText === '15 minutes'")

	b.Follow("Runs")
	b.Sees("Newest first")
	sitetest.Do(b, chromedp.SendKeys("main input[name=text]", orderNumber+kb.Enter))
	b.Until("location.hash.includes('4711') && document.querySelectorAll('main[aria-busy=false] tbody tr').length === 1")
	b.Press("tbody a.mono")
	b.Sees("Attempt 1: succeeded", "computed for", "version ", `"account": 12345678901234567890,`, `"none": [],`, `"note": "`+orderMarkup,
		"low stock for "+orderMarkup, "Follow-up", "receipt on post")
	b.Until("document.querySelector('[aria-label=Related] .badge')?.innerText === 'succeeded'")
	b.Until("window.hacked === undefined && document.querySelector('main img, main script') === null")

	b.Press("[aria-label=Related] a")
	b.Sees("Parent", "order on shop")
	b.Press("[aria-label=Related] a")
	b.Follow("Send again")
	b.Until(fmt.Sprintf("[...document.querySelectorAll('main textarea')].some((e) => e.value.includes(%q))", orderNumber))
	b.Until(`[...document.querySelectorAll('main form button')].some((e) => !e.click())`)
	b.Sees("Attempt 1: succeeded", "Copy of", sitetest.Tail(s.order))

	// Lists tell errors of several lines apart.
	for _, field := range []string{"email", "price"} {
		s.SendTo("shop", "order", `{"number":"ORD-3","invalid":"`+field+`"}`)
	}
	s.SendTo("shop", "order", `{"number":"ORD-4","several":true}`)
	for _, view := range []string{"#/dead", "#/runs?end=dead", "#/dead/shop"} {
		b.Open(view)
		b.Sees("TypeError: email: Required at default (shop.js:7)", "TypeError: price: Required at default (shop.js:7)",
			"AggregateError: cannot ship; RangeError: no stock; no address at default (shop.js:9)")
	}
	b.Inspect("#/runs/"+s.order, "#/runs/"+s.order+".0")
}

func orderHiddenFromTokens(t *testing.T, s shop) {
	s.SendAll("shop", []drivers.Message{{ID: "bad", Job: "order", Payload: []byte(`{"number":"` + orderNumber + `","invalid":"sku"}`)}})
	s.SendAll("post", []drivers.Message{{ID: "forged", Job: "receipt", Payload: []byte("{}"), Headers: drivers.Header{abi.HeaderResentFrom: {s.order}}}})
	s.Must("send", "shop", "order", "--payload", orderPayload, "--delay", "1h", "--header", abi.HeaderID+"=later")
	hosttest.Eventually(t, sitetest.Patience, "both runs", func() bool {
		return len(s.Runs("--id", "bad")) > 0 && len(s.Runs("--id", "forged")) > 0
	})

	type parameter struct{ Name, In string }
	type operation struct{ Parameters []parameter }
	var document struct {
		Paths map[string]map[string]*operation
	}
	if err := json.Unmarshal([]byte(s.get("admin", "/v1/openapi.json")), &document); err != nil {
		t.Fatal(err)
	}
	var paths []string
	for pattern, methods := range document.Paths {
		for _, id := range []string{s.order, "bad", "later"} {
			path := strings.NewReplacer("{queue}", "shop", "{job}", "order", "{id}", id).Replace(pattern)
			if methods["get"] == nil {
				continue
			}
			paths = append(paths, path)
			for name, query := range map[string]string{"id": "?id=" + id, "job": "?queue=shop&job=order", "state": "?state=delayed"} {
				if slices.Contains(methods["get"].Parameters, parameter{name, "query"}) {
					paths = append(paths, path+query)
				}
			}
		}
	}
	slices.Sort(paths)
	paths = slices.Compact(paths)
	private := []string{orderNumber, "low stock"}
	shown := map[string]bool{}
	for _, path := range paths {
		for _, token := range []string{"inspect", "read", "post"} {
			answer := s.get(token, path)
			for _, text := range private {
				if !strings.Contains(answer, text) {
					continue
				}
				shown[text] = true
				if token != "inspect" {
					t.Errorf("token %s gets %q from %s, want no payload or log: %s", token, text, path, answer)
				}
			}
		}
	}
	if len(shown) != len(private) {
		t.Errorf("the role inspect sees only %v, want all of %q", shown, private)
	}

	// A search for a text that exists is answered like one for a text that does not.
	for _, search := range []string{"/v1/runs?deep=true&text=", "/v1/runs?text=", "/v1/waiting?text=", "/v1/problems?search="} {
		for _, token := range []string{"read", "post"} {
			nothing := s.get(token, search+"absent")
			for _, text := range []string{orderNumber, "low+stock"} {
				if answer := s.get(token, search+text); answer != nothing {
					t.Errorf("token %s gets %s from %s%s, want %s", token, answer, search, text, nothing)
				}
			}
		}
	}

	for _, c := range []struct{ token, id, hidden string }{
		{"shop", s.order, "receipt"}, {"post", s.order + ".0", `"parent"`}, {"post", "forged", `"resent_from"`}, {"send", s.order, `"links"`},
	} {
		path := "/v1/messages/" + c.id
		if answer := s.get("read", path); !strings.Contains(answer, c.hidden) {
			t.Errorf("token read gets %s from %s, want %s in it", answer, path, c.hidden)
		}
		if answer := s.get(c.token, path); strings.Contains(answer, c.hidden) || !strings.Contains(answer, "succeeded") {
			t.Errorf("token %s gets %s from %s, want a success without %s", c.token, answer, path, c.hidden)
		}
	}
}

const linkedConfig = sitetest.PlainConfig + `
[handlers.ship]
durable = true
retry = {}
send = ["q"]
[handlers.index]
debounce = { wait = "3s" }
`

const linkedHandler = `export default (message) => {
  if (message.text !== "parcel") return;
  guesthand.sendNow({ queue: "q", job: "label" });
  if (message.attempt === 1) throw guesthand.retryAfter("no carrier", 1);
  guesthand.send({ queue: "q", job: "invoice" });
};
`

func TestLinksOfMergedAndDurableMessages(t *testing.T) {
	s := sitetest.New(t, linkedConfig)
	s.Write("linked.js", linkedHandler)
	s.BuildFor("linked.js", "ship", "index", "label", "invoice")
	s.Start()
	parcel := s.SendTo("q", "ship", "parcel")
	s.Must("send", "q", "index", "--count", "2")
	hosttest.Eventually(t, sitetest.Patience, "six runs", func() bool { return len(s.Runs()) == 6 })

	// The second run gets its first send from the journal, so only the first run links that message.
	runs := s.Runs("--id", parcel)
	for i, job := range []string{"invoice", "label"} {
		links := runs[i].Links
		if links == nil || len(links.FollowUps) != 1 || links.FollowUps[0].Job != job {
			t.Fatalf("attempt %d has the links %+v, want only the follow-up %s", runs[i].Attempt, links, job)
		}
		id := links.FollowUps[0].ID
		s.Says("runs --id "+parcel, 0, "follow-up: "+id+"  q/"+job+"  success, acked")
		s.Says("runs --id "+id, 0, "parent: "+parcel+"  q/ship  success, acked")
	}

	merged := s.Runs("--job", "index", "--outcome", ledger.Merged)
	ran := s.Runs("--job", "index", "--outcome", "success")
	if len(merged) != 1 || len(ran) != 1 {
		t.Fatalf("%d messages were merged and %d have run, want one of each", len(merged), len(ran))
	}
	s.Says("runs --id "+merged[0].ID, 0, "before the first attempt: merged into", "merged into: "+ran[0].ID+"  q/index  success, acked")
	s.Says("runs --id unknown", 0, "no run of this message was found")
}
