package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/guesthand/guesthand/cmd/guesthand/internal/cli"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/hosttest"
)

var screenshots = flag.Bool("screenshots", false, "update docs/screenshots")

const pageConfig = `[brokers.b]
driver = "embedded"
[queues.default]
broker = "b"
retry = { max_attempts = 2, base = "10ms" }
[queues.mail]
broker = "b"
handler = "mail"
retry = {}
[admin]
listen = %q
`

// tab is the dashboard in a headless Chromium.
type tab struct {
	t   testing.TB
	ctx context.Context
}

// browsers bounds the tests of the page that run at a time. A browser has dozens of threads, and as root it raises their
// priority, so many browsers starve each other and their hosts.
var browsers = make(chan struct{}, 2)

// awaitBrowser is t.Parallel for such a test.
func awaitBrowser(t *testing.T) {
	t.Parallel()
	browsers <- struct{}{}
	t.Cleanup(func() { <-browsers })
}

// browse opens the page at an address.
func browse(t testing.TB, url string) *tab {
	t.Helper()
	binary := os.Getenv("GUESTHAND_TEST_CHROMIUM")
	if binary == "" {
		t.Skip("GUESTHAND_TEST_CHROMIUM names no Chromium; make test sets it")
	}
	o := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(binary), chromedp.NoSandbox, chromedp.DisableGPU,
		chromedp.UserDataDir(t.TempDir()), chromedp.WindowSize(1200, 1040), chromedp.WSURLReadTimeout(patience),
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true),
		// Chromium calls its makers in the background. The rule also holds for IP addresses.
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"), chromedp.Flag("no-proxy-server", true))
	allocated, end := chromedp.NewExecAllocator(context.Background(), o...)
	t.Cleanup(end)
	ctx, cancel := chromedp.NewContext(allocated)
	t.Cleanup(cancel)
	b := &tab{t: t, ctx: ctx}
	// The browser lives as long as its first context.
	if _, err := chromedp.Run(ctx, chromedp.Navigate("about:blank")); err != nil {
		t.Fatalf("start Chromium: %v", err)
	}
	do(b, chromedp.Navigate(url))
	return b
}

// do runs a browser action and returns its result.
func do[T any](b *tab, action chromedp.Action[T]) T {
	b.t.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, patience)
	defer cancel()
	v, err := chromedp.Run(ctx, action)
	if err != nil {
		b.t.Fatalf("browser: %v; the page says:\n%s", err, b.text())
	}
	return v
}

// text returns the visible text.
func (b *tab) text() string {
	ctx, cancel := context.WithTimeout(b.ctx, 10*time.Second)
	defer cancel()
	text, err := chromedp.Run(ctx, chromedp.Evaluate[string]("document.body.innerText"))
	if err != nil {
		return err.Error()
	}
	return text
}

// sees waits until the page shows all of the texts.
func (b *tab) sees(texts ...string) {
	b.t.Helper()
	var missing string
	end := time.Now().Add(patience)
	for time.Now().Before(end) {
		shown := b.text()
		missing = ""
		for _, text := range texts {
			if !strings.Contains(shown, text) {
				missing = text
			}
		}
		if missing == "" {
			return
		}
		time.Sleep(50 * time.Millisecond)
	}
	b.t.Fatalf("the page does not show %q, but\n%s", missing, b.text())
}

func (b *tab) open(hash string) {
	b.t.Helper()
	do(b, chromedp.Evaluate[string](fmt.Sprintf("location.hash = %q", hash)))
}

// click presses the button with this text. It does not aim with the mouse, because a live update may move the button.
func (b *tab) click(button string) {
	b.t.Helper()
	b.until(fmt.Sprintf(`[...document.querySelectorAll('main[aria-busy=false] button:not([data-busy]), aside button')]
		.some((e) => e.innerText === %q && !e.click())`, button))
}

// press is click for the first element that matches a selector. It waits until that is visible.
func (b *tab) press(selector string) {
	b.t.Helper()
	b.until(fmt.Sprintf(`[document.querySelector(%q)].some((e) => e?.checkVisibility() && !e.focus() && !e.click())`, selector))
}

// shot saves a screenshot for the docs.
func (b *tab) shot(name string) {
	b.t.Helper()
	if !*screenshots {
		return
	}
	png := do(b, chromedp.CaptureScreenshot())
	if err := os.WriteFile(filepath.Join("..", "..", "docs", "screenshots", name+".png"), png, 0o644); err != nil {
		b.t.Fatal(err)
	}
}

// tail returns the part of an id that lists show.
func tail(id string) string { return id[len(id)-8:] }

func TestPage(t *testing.T) {
	awaitBrowser(t)
	address := drivertest.FreeAddress(t)
	s := newSite(t, fmt.Sprintf(pageConfig, address))
	s.puppet("orders")
	s.puppet("mail")
	p := s.start()
	b := browse(t, "http://"+address+"/")
	b.sees("No problems", "Queues", "default", "mail", "no runs")

	// New messages appear without a reload.
	s.must("send", "default", "orders", "--payload", "0", "--count", "20")
	failing := s.sendTo("default", "orders", "1;upstream said 503|12;no such order <b>x</b>")
	retried := s.sendTo("default", "orders", "1;upstream said 503|0")
	b.sees("1 problem", "orders on default", "no such order <b>x</b>", "1 dead letter")

	// The history of a message.
	b.open("#/runs")
	b.sees(tail(failing), "upstream said 503")
	b.shot("runs")
	b.open("#/runs?end=dead")
	b.sees(tail(failing), "There are no older runs.")
	hosttest.Eventually(t, patience, "the other runs to be left out", func() bool { return !strings.Contains(b.text(), tail(retried)) })
	b.open("#/runs/" + retried)
	b.sees("Message "+retried, "Attempt 1: failed, retried", "Waited ", "Attempt 2: succeeded")
	b.shot("message")

	// A broken version of a handler is shown, and the old version continues to work.
	if err := os.WriteFile(filepath.Join(s.dir, "plugins", "mail.wasm"), []byte("garbage"), 0o600); err != nil {
		t.Fatal(err)
	}
	b.open("#/handlers")
	b.sees("WebAssembly module", "upstream said 503")
	b.shot("handlers")

	// A dead letter can be shown and replayed. It dies again, with the next attempt number.
	b.open("#/dead/default")
	b.sees("no such order <b>x</b>", tail(failing))
	b.click("no such order <b>x</b>")
	b.sees("2 failures", "1;upstream said 503|12;no such order <b>x</b>")
	b.shot("dead")
	b.click("Replay")
	hosttest.Eventually(t, patience, "the replay's end", func() bool {
		dead := s.dead("default")
		return len(dead) == 1 && dead[0].Replays == 1
	})
	b.open("#/runs/" + failing)
	b.sees("Replayed after ", "Attempt 3: failed for good", "Dead letter")
	b.click("Drop")
	b.sees("Its message is deleted permanently.")
	b.press("#confirm-yes")
	b.sees("Dropped.", "Its dead letter was replayed or dropped")
	if n := len(s.dead("default")); n != 0 {
		t.Errorf("%d dead letters after the last was dropped", n)
	}

	// Pause and resume.
	b.open("#/overview")
	b.sees("default")
	b.click("Pause")
	b.sees("All hosts stop receiving")
	b.press("#confirm-yes")
	b.sees("paused")
	if !s.queue("default").Paused {
		t.Error("the queue is not paused")
	}
	b.click("Resume")
	hosttest.Eventually(t, patience, "the queue to be resumed", func() bool { return !s.queue("default").Paused })

	// Waiting messages are shown with the time until which they wait.
	b.open("#/waiting")
	b.sees("The hosts know no unfinished messages.")
	waits := s.sendTo("default", "orders", "11 3600000")
	b.sees(tail(waits), "delayed")

	// A waiting message is promoted, waits again, and is cancelled.
	b.open("#/runs/" + waits)
	b.sees("It is waiting. Its sender or handler asked for a later time.", "It will run at")
	b.click("Run now")
	b.sees("Attempt 2: delayed")
	b.click("Cancel")
	b.sees("Cancel this message?")
	b.press("#confirm-yes")
	b.sees("An operator cancelled it.")

	// Letters that die again are counted. An open letter has an address.
	s.must("send", "default", "orders", "--payload", "12;no such order", "--count", "120")
	b.open("#/overview")
	b.click("Replay 120")
	b.sees("Replayed 120 of 120: 120 died again", "120 dead letters")
	b.open("#/dead/default")
	// The list may reload once after the replay, so this may need a second click.
	b.until(`[...document.querySelectorAll('button')].find((e) => e.innerText === 'More')?.click(),
		document.querySelectorAll('tbody tr').length === 120`)
	b.click("no such order")
	do(b, chromedp.Reload())
	b.sees("Copy payload", "1 replay")

	b.open("#/setup")
	b.sees("2 attempts", "64 MiB", "config.toml")
	b.shot("setup")

	b.open("#/__proto__") // not a view, but a property of every object
	hosttest.Eventually(t, patience, "the overview", func() bool {
		return do(b, chromedp.Evaluate[string]("document.title")) == "2 problems · guesthand"
	})

	// The page shows that the host is away, and recovers when it is back.
	p.kill()
	b.sees("No answer", "The host does not answer; trying again. What you see is from ")
	s.start()
	b.sees("2 problems", "its module cannot be used") // the old version was lost with the host

	// The history is still there.
	do(b, chromedp.Reload())
	b.sees(" failed")
}

// inspect opens views, and checks that they fit the screen and that a screen reader can describe them. With
// GUESTHAND_TEST_AXE, the path of axe.min.js, that checker reads them in three widths, light and dark.
func (b *tab) inspect(views ...string) {
	b.t.Helper()
	widths, schemes, check := []int64{390}, []string{"light"}, accessibility
	if path := os.Getenv("GUESTHAND_TEST_AXE"); path != "" {
		axe, err := os.ReadFile(path)
		if err != nil {
			b.t.Fatal(err)
		}
		do(b, chromedp.Evaluate[bool](string(axe)+";true"))
		widths, schemes, check = []int64{1440, 768, 390}, []string{"light", "dark"}, axeFindings
	}
	for _, view := range views {
		do(b, chromedp.Evaluate[string]("document.querySelector('main').ariaBusy = 'true'"))
		b.open(view)
		b.until("document.querySelector('main').ariaBusy === 'false'")
		for _, width := range widths {
			do(b, chromedp.EmulateViewport(width, 800))
			b.until("document.documentElement.scrollWidth <= innerWidth")
			for _, scheme := range schemes {
				do(b, chromedp.Evaluate[bool](fmt.Sprintf(`document.documentElement.style.colorScheme = %q;
					window.found = null; Promise.resolve(%s).then((all) => { found = all; }); true`, scheme, check)))
				b.until("found !== null")
				for _, finding := range do(b, chromedp.Evaluate[[]string]("found")) {
					b.t.Errorf("%.40s, %d pixels, %s: %s", view, width, scheme, finding)
				}
			}
		}
	}
}

const axeFindings = `axe.run({rules: {'target-size': {enabled: true}}}).then((r) => r.violations.map((v) => v.help + ': ' + v.nodes[0].html))`

// until waits until an expression is true.
func (b *tab) until(expression string) {
	b.t.Helper()
	hosttest.Eventually(b.t, patience, expression, func() bool { return do(b, chromedp.Evaluate[bool](expression)) })
}

// Markup, escape sequences, text that runs backwards and very long names stay text, and fit the screen.
func TestPageOfBadInput(t *testing.T) {
	awaitBrowser(t)
	address := drivertest.FreeAddress(t)
	s := newSite(t, "customer = \"header.X-Customer\"\n"+fmt.Sprintf(pageConfig, address))
	s.puppet("orders")
	s.start()
	long, markup := strings.Repeat("w", drivers.MaxName), "<img src=x onerror=alert()>"
	s.sendAll("default", []drivers.Message{{Job: long}, {ID: long, Key: "Order-7", Job: "orders",
		Headers: drivers.Header{"X-Customer": {markup + long}}, Payload: []byte("12;" + markup + "\x1b[31m\u202ederorrim" + long)}})
	b := browse(t, "http://"+address+"/")
	b.sees(markup+"·[31m·derorrim", "1 waiting message")
	entry := s.dead("default")[0].Entry
	b.inspect("#/handlers", "#/runs", "#/runs/"+long, "#/runs/"+strings.Repeat("w", 1000),
		"#/waiting", "#/dead", "#/dead/default?open="+entry, "#/setup", "#/overview?span=month", "#/send/default/"+entry)

	// A copy has the same bytes, and only the original is found by its key.
	b.click("Send")
	b.sees("Attempt 1: failed for good")
	if dead := s.dead("default"); len(dead) != 2 || string(dead[0].Payload) != string(dead[1].Payload) {
		t.Errorf("%+v", dead)
	}
	b.open("#/runs?text=order-7")
	b.sees("…"+tail(long), "There are no older runs.")
	b.until("document.querySelectorAll('tbody tr').length === 1")
}

// Buttons and links concern only what the page showed.
func TestPageDoesWhatItShows(t *testing.T) {
	awaitBrowser(t)
	address := drivertest.FreeAddress(t)
	s := newSite(t, fmt.Sprintf(pageConfig, address))
	s.puppet("orders")
	s.puppet("mail")
	s.start()
	awaitDead := func(n int) {
		t.Helper()
		hosttest.Eventually(t, patience, fmt.Sprint(n, " dead letters"), func() bool {
			return s.drained("default") && len(s.dead("default")) == n
		})
	}
	s.sendAll("default", []drivers.Message{{ID: "same", Job: "orders", Payload: []byte("12;no stock|\xff")}})
	awaitDead(1)

	// Another queue has a message with the same id.
	s.sendAll("mail", []drivers.Message{{ID: "same", Job: "mail"}})
	hosttest.Eventually(t, patience, "both runs", func() bool { return len(s.runs("--id", "same")) == 2 })
	b := browse(t, "http://"+address+"/#/runs?queue=default")
	b.until(`[...document.querySelectorAll('a[title=same]')].some((a) => !a.click())`)
	b.sees("It failed and became a dead letter.")

	// A double click sends one copy, and the form remembers bytes that are not text.
	for i, view := range []string{"#/send/default/" + s.dead("default")[0].Entry, "#/send"} {
		b.open(view)
		b.sees("the same bytes as before")
		b.until(`[...document.querySelectorAll('main form button')].some((e) => !e.click() && !e.click())`)
		b.sees("Attempt 1: failed for good")
		awaitDead(2 + i)
	}

	// While the question is open, a new letter takes the place of an old one.
	b.open("#/dead/default")
	b.click("Drop all")
	b.sees("Drop 3 dead letters?")
	s.must("dead", "drop", "default", "same")
	s.sendTo("default", "orders", "12;no stock")
	awaitDead(3)
	b.press("#confirm-yes")
	b.until("overview.batches[0]?.total === 2")
	b.click("Undo")
	b.until("overview.batches[0].state === 'stopped'")

	// The download of a chosen letter breaks after the host has sent all of it.
	b.until("[...document.querySelectorAll('main td input[type=checkbox]')].slice(-1).some((e) => !e.click())")
	b.click("Drop 1 chosen")
	b.press("#confirm-yes")
	b.until("overview.batches[0].total === 1")
	b.until("!!(Response.prototype.blob = () => Promise.reject(new Error('connection lost')))")
	b.click("Save them")
	b.until("overview.batches[0].state === 'stopped'")
}

// A bad version of one of ten jobs hits two customers, on two hosts. The first screen explains it, and two clicks end it.
func TestPageOfAnIncident(t *testing.T) {
	awaitBrowser(t)
	address, broker := drivertest.FreeAddress(t), everyBroker["nats"].start(t)
	jobs := strings.Fields("orders checkout invoices mail receipts refunds resize search shipping webhooks")
	var sites []*site
	for _, listen := range []string{address, "none"} {
		s := newSite(t, fmt.Sprintf("customer = \"header.X-Customer\"\n%s\n[queues.default]\nbroker = \"b\"\nretry = {}\n"+
			"[admin]\nlisten = %q\n", broker, listen))
		for _, job := range jobs {
			hosttest.Install(t, filepath.Join(s.dir, "plugins"), job, hosttest.Noop(t))
		}
		s.start()
		sites = append(sites, s)
	}
	deploy := func(wasm []byte, sites ...*site) (digest string) {
		for _, s := range sites {
			s.write("orders.wasm", string(wasm))
			s.must("deploy", "orders.wasm")
		}
		return cli.Short(sites[0].digest("orders"))
	}
	s, bad := sites[0], deploy(hosttest.Puppet(t), sites...)
	n, all := 50, "50"
	if soak() || *screenshots {
		n, all = 1000, "1,000"
	}
	var ms []drivers.Message
	for i := range n {
		ms = append(ms, drivers.Message{Job: jobs[1+i%9]}, drivers.Message{Job: "orders",
			Payload: fmt.Appendf(nil, "12;no exchange rate for order %d", i),
			Headers: drivers.Header{"X-Customer": {[]string{"contoso", "acme"}[i%5/3]}}})
	}
	s.sendAll("default", ms)
	hosttest.Eventually(t, patience, "the runs", func() bool { return s.drained("default") })
	b := browse(t, "http://"+address+"/")
	b.sees("orders on default", "no exchange rate for order …", all+" dead letters", "Since", bad,
		"after it was deployed", "still in use", fmt.Sprint("contoso ", n*3/5), fmt.Sprint("acme ", n*2/5), "Hosts")
	b.shot("overview")

	// A drop by mistake.
	b.click("Drop " + all)
	b.sees("Drop " + all + " dead letters?")
	b.press("#confirm-yes")
	b.until("document.activeElement.innerText === 'Undo'")
	do(b, chromedp.KeyEvent(kb.Enter))
	b.sees("Drop of " + all + " dead letters undone")

	// The fix reaches one host after the other.
	fix := deploy(hosttest.Noop(t), sites[0])
	b.sees("replaced on 1 of 2 hosts")
	b.until("document.querySelector('.problems .good') === null")
	b.click("Try one")
	b.sees("Only 1 of 2 hosts has a new version")
	b.follow("Handlers")
	b.sees(fix+" on 1 host", bad+" on 1 host", "estimated to within 40 %")
	b.follow("Overview")
	deploy(hosttest.Noop(t), sites[1])
	b.sees("replaced by " + fix + " on all 2 hosts")
	b.click("Try one")
	b.sees("Replayed 1 of 1: 1 succeeded")
	b.click(fmt.Sprint("Replay ", n-1))
	b.sees(fmt.Sprintf("Replayed %d of %[1]d: %[1]d succeeded", n-1), "No problems")

	// Ending the pause of another host would end other pauses too, so the page asks.
	sites[1].must("pause", "default", "--here")
	b.click("Resume")
	b.sees("Resume default on all hosts?")
	b.press("#confirm-yes")
	b.sees("No problems")
}

// Live updates keep the focus, a selection, an open question, and the place in a list.
func TestPageKeepsStill(t *testing.T) {
	address := drivertest.FreeAddress(t)
	s := newSite(t, fmt.Sprintf(pageConfig, address))
	s.puppet("orders")
	s.puppet("mail")
	s.start()
	b := browse(t, "http://"+address+"/")
	b.sees("Queues", "mail", "No problems")
	sent := 0
	work := func() { // waits until the page knows the new messages, so it was redrawn
		t.Helper()
		s.must("send", "default", "orders", "--payload", "0", "--count", "100")
		sent += 100
		b.until(fmt.Sprintf("ended() === %d", sent))
	}
	holds := func(what string) {
		t.Helper()
		if !do(b, chromedp.Evaluate[bool](what)) {
			t.Errorf("not kept by the update: %s", what)
		}
	}
	work()
	do(b, chromedp.Evaluate[bool](`(() => {
		window.button = [...document.querySelectorAll('button')].find((e) => e.innerText === 'Pause');
		button.focus();
		getSelection().selectAllChildren(document.querySelector('td strong'));
		return true;
	})()`))
	work()
	holds("document.activeElement === button && button.isConnected")
	holds("getSelection().toString() === 'default'")

	// With the keyboard: Enter opens the question, Escape closes it, and the focus returns to the button.
	do(b, chromedp.KeyEvent(kb.Enter))
	b.sees("Pause default?")
	work()
	holds("document.querySelector('#confirm').open")
	do(b, chromedp.KeyEvent(kb.Escape))
	holds("!document.querySelector('#confirm').open && document.activeElement === button")
	if s.queue("default").Paused {
		t.Error("Escape paused the queue")
	}

	// A list does not move while it is scrolled down. The page offers to show new rows.
	b.open("#/runs")
	b.sees("Newest first, live.", "Older runs")
	do(b, chromedp.Evaluate[bool](`(() => {
		scrollTo(0, 900);
		window.row = document.querySelectorAll('tbody tr')[30];
		window.place = row.getBoundingClientRect().top;
		return true;
	})()`))
	s.must("send", "default", "orders", "--payload", "0", "--count", "20")
	b.sees("Show newer runs")
	holds("row.isConnected && row.getBoundingClientRect().top === place && scrollY === 900")
	b.click("Show newer runs")
	b.sees("Newest first, live.")
	holds("[...document.querySelectorAll('tbody tr')].indexOf(row) === 50 && scrollY === 0")
}

// accessibility returns elements that a screen reader cannot describe.
const accessibility = `[
  ...[...document.querySelectorAll('button,a,select,input')].filter((e) => !(e.textContent || e.ariaLabel || (e.labels && e.labels.length))).map((e) => 'without a name: ' + e.outerHTML),
  ...[...document.querySelectorAll('th')].filter((e) => !e.scope).map((e) => 'a heading without scope: ' + e.innerText),
  ...(document.documentElement.lang ? [] : ['no language']),
  ...(document.querySelectorAll('main').length === 1 ? [] : ['not one main']),
]`

// If the address is not a loopback address, the page asks for the token first.
func TestPageAsksForToken(t *testing.T) {
	address := drivertest.FreeAddress(t)
	s := newSite(t, fmt.Sprintf(pageConfig, address)+"token = \"env:PAGE_TOKEN\"\n")
	t.Setenv("PAGE_TOKEN", "open sesame")
	s.puppet("mail")
	s.start()
	b := browse(t, "http://"+address+"/")
	do(b, chromedp.SendKeys("#token-value", "wrong"))
	do(b, chromedp.Click("#token button"))
	b.sees("This host needs a token")
	do(b, chromedp.SetValue("#token-value", "open sesame"))
	do(b, chromedp.Click("#token button"))
	b.sees("No problems", "mail")
}

// The page stays fast with a hundred thousand runs (fewer by default), because it loads one page of them at a
// time.
func TestPageOfManyRuns(t *testing.T) {
	awaitBrowser(t)
	address := drivertest.FreeAddress(t)
	s := newSite(t, fmt.Sprintf(pageConfig, address))
	hosttest.Install(t, filepath.Join(s.dir, "plugins"), "noop", hosttest.Noop(t))
	s.start()
	n := "20000"
	if soak() {
		n = "100000"
	}
	s.must("send", "default", "noop", "--count", n)
	hosttest.Eventually(t, patience, "the runs", func() bool { return s.drained("default") })
	b := browse(t, "http://"+address+"/#/runs")
	b.sees("success", "Older runs")
	b.click("Older runs")
	hosttest.Eventually(t, patience, "older runs", func() bool {
		return do(b, chromedp.Evaluate[int]("document.querySelectorAll('tbody tr').length")) == 200
	})
}
