package operating_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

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

// browsers bounds the tests of the page that run at a time. A browser has dozens of threads, and as root it raises their
// priority, so many browsers starve each other and their hosts.
var browsers = make(chan struct{}, 2)

// awaitBrowser is t.Parallel for such a test.
func awaitBrowser(t *testing.T) {
	t.Parallel()
	browsers <- struct{}{}
	t.Cleanup(func() { <-browsers })
}

func TestPage(t *testing.T) {
	awaitBrowser(t)
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(pageConfig, address))
	s.ExpectError("plugin refused")
	s.Puppet("orders")
	s.Puppet("mail")
	p := s.Start()
	b := sitetest.Browse(t, "http://"+address+"/")
	b.Sees("No problems", "Queues", "default", "mail", "no runs")

	// New messages appear without a reload.
	s.Must("send", "default", "orders", "--payload", "0", "--count", "20")
	failing := s.SendTo("default", "orders", "1;upstream said 503|12;no such order <b>x</b>")
	retried := s.SendTo("default", "orders", "1;upstream said 503|0")
	b.Sees("1 problem", "orders on default", "no such order <b>x</b>", "1 dead letter")

	// The history of a message.
	b.Open("#/runs")
	b.Sees(sitetest.Tail(failing), "upstream said 503")
	b.Open("#/runs?end=dead")
	b.Sees(sitetest.Tail(failing), "There are no older runs.")
	hosttest.Eventually(t, sitetest.Patience, "the other runs to be left out", func() bool { return !strings.Contains(b.Text(), sitetest.Tail(retried)) })
	b.Open("#/runs/" + retried)
	b.Sees("Message "+retried, "Attempt 1: retried", "Waited ", "Attempt 2: succeeded")
	b.Shot("message")

	// A broken version of a handler is shown, and the old version continues to work.
	if err := os.WriteFile(filepath.Join(s.Dir, "plugins", "mail.wasm"), []byte("garbage"), 0o600); err != nil {
		t.Fatal(err)
	}
	b.Open("#/handlers")
	b.Sees("WebAssembly module", "upstream said 503")

	// A dead letter can be shown and replayed. It dies again, with the next attempt number.
	b.Open("#/dead/default")
	b.Sees("no such order <b>x</b>", sitetest.Tail(failing))
	b.Click("no such order <b>x</b>")
	b.Sees("2 failures", "1;upstream said 503|12;no such order <b>x</b>")
	b.Click("Replay")
	hosttest.Eventually(t, sitetest.Patience, "the replay's end", func() bool {
		dead := s.Dead("default")
		return len(dead) == 1 && dead[0].Replays == 1
	})
	b.Open("#/runs/" + failing)
	b.Sees("Replayed after ", "Attempt 3: dead", "Dead letter")
	b.Click("Drop")
	b.Sees("Its message is deleted permanently.")
	b.Press("#confirm-yes")
	b.Sees("Dropped.", "Its dead letter was replayed or dropped")
	if n := len(s.Dead("default")); n != 0 {
		t.Errorf("%d dead letters after the last was dropped", n)
	}

	// Pause and resume.
	b.Open("#/overview")
	b.Sees("default")
	b.Click("Pause")
	b.Sees("All hosts stop receiving")
	b.Press("#confirm-yes")
	b.Sees("paused")
	if !s.Queue("default").Paused {
		t.Error("the queue is not paused")
	}
	b.Click("Resume")
	hosttest.Eventually(t, sitetest.Patience, "the queue to be resumed", func() bool { return !s.Queue("default").Paused })

	// Waiting messages are shown with the time until which they wait.
	b.Open("#/waiting")
	b.Sees("The hosts know no unfinished messages.")
	waits := s.SendTo("default", "orders", "11 3600000")
	b.Sees(sitetest.Tail(waits), "delayed")

	// A waiting message is promoted, waits again, and is cancelled.
	b.Open("#/runs/" + waits)
	b.Sees("It is waiting. Its sender or handler asked for a later time.", "It will run at")
	b.Click("Run now")
	b.Sees("Attempt 2: delayed")
	b.Click("Cancel")
	b.Sees("Cancel this message?")
	b.Press("#confirm-yes")
	b.Sees("An operator cancelled it.")

	// Letters that die again are counted. An open letter has an address.
	s.Must("send", "default", "orders", "--payload", "12;no such order", "--count", "120")
	b.Open("#/overview")
	b.Click("Replay 120")
	b.Sees("Replayed 120 of 120: 120 died again", "120 dead letters")
	b.Open("#/dead/default")
	// The list may reload once after the replay, so this may need a second click.
	b.Until(`[...document.querySelectorAll('button')].find((e) => e.innerText === 'More')?.click(),
		document.querySelectorAll('tbody tr').length === 120`)
	b.Click("no such order")
	sitetest.Do(b, chromedp.Reload())
	b.Sees("Copy payload", "1 replay")

	b.Open("#/setup")
	b.Sees("2 attempts", "64 MiB", "config.toml")

	b.Open("#/__proto__") // not a view, but a property of every object
	hosttest.Eventually(t, sitetest.Patience, "the overview", func() bool {
		return sitetest.Do(b, chromedp.Evaluate[string]("document.title")) == "2 problems · guesthand"
	})

	// The page shows that the host is away, and recovers when it is back.
	p.Kill()
	b.Sees("No answer", "The host does not answer; trying again. What you see is from ")
	s.Start()
	b.Sees("2 problems", "its module cannot be used") // the old version was lost with the host

	// The history is still there.
	sitetest.Do(b, chromedp.Reload())
	b.Sees(" failed")
}

// Markup, escape sequences, text that runs backwards and very long names stay text, and fit the screen.
func TestPageOfBadInput(t *testing.T) {
	awaitBrowser(t)
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, "customer = \"header.X-Customer\"\n"+fmt.Sprintf(pageConfig, address))
	s.Restless("one message has no handler")
	s.Puppet("orders")
	s.Start()
	long, markup := strings.Repeat("w", drivers.MaxName), "<img src=x onerror=alert()>"
	s.SendAll("default", []drivers.Message{{Job: long}, {ID: long, Key: "Order-7", Job: "orders",
		Headers: drivers.Header{"X-Customer": {markup + long}}, Payload: []byte("12;" + markup + "\x1b[31m\u202ederorrim" + long)}})
	b := sitetest.Browse(t, "http://"+address+"/")
	b.Sees(markup+"·[31m·derorrim", "1 waiting message")
	entry := s.Dead("default")[0].Entry
	b.Inspect("#/handlers", "#/runs", "#/runs/"+long, "#/runs/"+strings.Repeat("w", 1000),
		"#/waiting", "#/dead", "#/dead/default?open="+entry, "#/setup", "#/overview?span=month", "#/send/default/"+entry)

	// A copy has the same bytes, and only the original is found by its key.
	b.Click("Send")
	b.Sees("Attempt 1: dead")
	if dead := s.Dead("default"); len(dead) != 2 || string(dead[0].Payload) != string(dead[1].Payload) {
		t.Errorf("%+v", dead)
	}
	b.Open("#/runs?text=order-7")
	b.Sees("…"+sitetest.Tail(long), "There are no older runs.")
	b.Until("document.querySelectorAll('tbody tr').length === 1")
}

// Buttons and links concern only what the page showed.
func TestPageDoesWhatItShows(t *testing.T) {
	awaitBrowser(t)
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(pageConfig, address))
	s.Puppet("orders")
	s.Puppet("mail")
	s.Start()
	awaitDead := func(n int) {
		t.Helper()
		hosttest.Eventually(t, sitetest.Patience, fmt.Sprint(n, " dead letters"), func() bool {
			return s.Drained("default") && len(s.Dead("default")) == n
		})
	}
	s.SendAll("default", []drivers.Message{{ID: "same", Job: "orders", Payload: []byte("12;no stock|\xff")}})
	awaitDead(1)

	// Another queue has a message with the same id.
	s.SendAll("mail", []drivers.Message{{ID: "same", Job: "mail"}})
	hosttest.Eventually(t, sitetest.Patience, "both runs", func() bool { return len(s.Runs("--id", "same")) == 2 })
	b := sitetest.Browse(t, "http://"+address+"/#/runs?queue=default")
	b.Until(`[...document.querySelectorAll('a[title=same]')].some((a) => !a.click())`)
	b.Sees("It failed and became a dead letter.")

	// A double click sends one copy, and the form remembers bytes that are not text.
	for i, view := range []string{"#/send/default/" + s.Dead("default")[0].Entry, "#/send"} {
		b.Open(view)
		b.Sees("the same bytes as before")
		b.Until(`[...document.querySelectorAll('main form button')].some((e) => !e.click() && !e.click())`)
		b.Sees("Attempt 1: dead")
		awaitDead(2 + i)
	}

	// While the question is open, a new letter takes the place of an old one.
	b.Open("#/dead/default")
	b.Click("Drop all")
	b.Sees("Drop 3 dead letters?")
	s.Must("dead", "drop", "default", "same")
	s.SendTo("default", "orders", "12;no stock")
	awaitDead(3)
	b.Press("#confirm-yes")
	b.Until("overview.batches[0]?.total === 2")
	b.Click("Undo")
	b.Until("overview.batches[0].state === 'stopped'")

	// The download of a chosen letter breaks after the host has sent all of it.
	b.Until("[...document.querySelectorAll('main td input[type=checkbox]')].slice(-1).some((e) => !e.click())")
	b.Click("Drop 1 chosen")
	b.Press("#confirm-yes")
	b.Until("overview.batches[0].total === 1")
	b.Until("!!(Response.prototype.blob = () => Promise.reject(new Error('connection lost')))")
	b.Click("Save them")
	b.Until("overview.batches[0].state === 'stopped'")
}

// A bad version of one of ten jobs hits two customers, on two hosts. The first screen explains it, and two clicks end it.
func TestPageOfAnIncident(t *testing.T) {
	awaitBrowser(t)
	address, broker := drivertest.FreeAddress(t), sitetest.EveryBroker["nats"].Start(t)
	jobs := strings.Fields("orders checkout invoices mail receipts refunds resize search shipping webhooks")
	var sites []*sitetest.Site
	for _, listen := range []string{address, "none"} {
		s := sitetest.New(t, fmt.Sprintf("customer = \"header.X-Customer\"\n%s\n[queues.default]\nbroker = \"b\"\nretry = {}\n"+
			"[admin]\nlisten = %q\n", broker, listen))
		for _, job := range jobs {
			hosttest.Install(t, filepath.Join(s.Dir, "plugins"), job, hosttest.Noop(t))
		}
		s.Start()
		sites = append(sites, s)
	}
	deploy := func(wasm []byte, sites ...*sitetest.Site) (digest string) {
		for _, s := range sites {
			s.Write("orders.wasm", string(wasm))
			s.Must("deploy", "orders.wasm")
		}
		return cli.Short(sites[0].Digest("orders"))
	}
	s, bad := sites[0], deploy(hosttest.Puppet(t), sites...)
	n, all := 50, "50"
	if sitetest.Soak() || *sitetest.Screenshots {
		n, all = 1000, "1,000"
	}
	var ms []drivers.Message
	for i := range n {
		ms = append(ms, drivers.Message{Job: jobs[1+i%9]}, drivers.Message{Job: "orders",
			Payload: fmt.Appendf(nil, "12;no exchange rate for order %d", i),
			Headers: drivers.Header{"X-Customer": {[]string{"contoso", "acme"}[i%5/3]}}})
	}
	s.SendAll("default", ms)
	hosttest.Eventually(t, sitetest.Patience, "the runs", func() bool { return s.Drained("default") })
	b := sitetest.Browse(t, "http://"+address+"/")
	b.Sees("orders on default", "no exchange rate for order …", all+" dead letters", "Since", bad,
		"after it was deployed", "still in use", fmt.Sprint("contoso ", n*3/5), fmt.Sprint("acme ", n*2/5), "Hosts")
	if *sitetest.Screenshots { // the charts are read less often than the problems
		sitetest.Do(b, chromedp.Reload())
		b.Until("document.querySelectorAll('.plot .bars path[d^=M]').length > 1")
	}
	b.Shot("overview")

	// A drop by mistake.
	b.Click("Drop " + all)
	b.Sees("Drop " + all + " dead letters?")
	b.Press("#confirm-yes")
	b.Until("document.activeElement.innerText === 'Undo'")
	sitetest.Do(b, chromedp.KeyEvent(kb.Enter))
	b.Sees("Drop of " + all + " dead letters undone")

	// The fix reaches one host after the other.
	fix := deploy(hosttest.Noop(t), sites[0])
	b.Sees("replaced on 1 of 2 hosts")
	b.Until("document.querySelector('.problems .good') === null")
	b.Click("Try one")
	b.Sees("Only 1 of 2 hosts has a new version")
	b.Follow("Handlers")
	b.Sees(fix+" on 1 host", bad+" on 1 host", "estimated to within 40 %")
	b.Follow("Overview")
	deploy(hosttest.Noop(t), sites[1])
	b.Sees("replaced by " + fix + " on all 2 hosts")
	b.Click("Try one")
	b.Sees("Replayed 1 of 1: 1 succeeded")
	b.Click(fmt.Sprint("Replay ", n-1))
	b.Sees(fmt.Sprintf("Replayed %d of %[1]d: %[1]d succeeded", n-1), "No problems")

	// Ending the pause of another host would end other pauses too, so the page asks.
	sites[1].Must("pause", "default", "--here")
	b.Click("Resume")
	b.Sees("Resume default on all hosts?")
	b.Press("#confirm-yes")
	b.Sees("No problems")
}

// Live updates keep the focus, a selection, an open question, and the place in a list.
func TestPageKeepsStill(t *testing.T) {
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(pageConfig, address))
	s.Puppet("orders")
	s.Puppet("mail")
	s.Start()
	b := sitetest.Browse(t, "http://"+address+"/")
	b.Sees("Queues", "mail", "No problems")
	sent := 0
	work := func() { // waits until the page knows the new messages, so it was redrawn
		t.Helper()
		s.Must("send", "default", "orders", "--payload", "0", "--count", "100")
		sent += 100
		b.Until(fmt.Sprintf("ended() === %d", sent))
	}
	holds := func(what string) {
		t.Helper()
		if !sitetest.Do(b, chromedp.Evaluate[bool](what)) {
			t.Errorf("not kept by the update: %s", what)
		}
	}
	work()
	sitetest.Do(b, chromedp.Evaluate[bool](`(() => {
		window.button = [...document.querySelectorAll('button')].find((e) => e.innerText === 'Pause');
		button.focus();
		getSelection().selectAllChildren(document.querySelector('td strong'));
		return true;
	})()`))
	work()
	holds("document.activeElement === button && button.isConnected")
	holds("getSelection().toString() === 'default'")

	// With the keyboard: Enter opens the question, Escape closes it, and the focus returns to the button.
	sitetest.Do(b, chromedp.KeyEvent(kb.Enter))
	b.Sees("Pause default?")
	work()
	holds("document.querySelector('#confirm').open")
	sitetest.Do(b, chromedp.KeyEvent(kb.Escape))
	holds("!document.querySelector('#confirm').open && document.activeElement === button")
	if s.Queue("default").Paused {
		t.Error("Escape paused the queue")
	}

	// A list does not move while it is scrolled down. The page offers to show new rows.
	b.Open("#/runs")
	b.Sees("Newest first, live.", "Older runs")
	sitetest.Do(b, chromedp.Evaluate[bool](`(() => {
		scrollTo(0, 900);
		window.row = document.querySelectorAll('tbody tr')[30];
		window.place = row.getBoundingClientRect().top;
		return true;
	})()`))
	s.Must("send", "default", "orders", "--payload", "0", "--count", "20")
	b.Sees("Show newer runs")
	holds("row.isConnected && row.getBoundingClientRect().top === place && scrollY === 900")
	b.Click("Show newer runs")
	b.Sees("Newest first, live.")
	holds("[...document.querySelectorAll('tbody tr')].indexOf(row) === 50 && scrollY === 0")
}

// If the address is not a loopback address, the page asks for the token first.
func TestPageAsksForToken(t *testing.T) {
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(pageConfig, address)+"token = \"env:PAGE_TOKEN\"\n")
	t.Setenv("PAGE_TOKEN", "open sesame")
	s.Puppet("mail")
	s.Start()
	b := sitetest.Browse(t, "http://"+address+"/")
	sitetest.Do(b, chromedp.SendKeys("#token-value", "wrong"))
	sitetest.Do(b, chromedp.Click("#token button"))
	b.Sees("This host needs a token")
	sitetest.Do(b, chromedp.SetValue("#token-value", "open sesame"))
	sitetest.Do(b, chromedp.Click("#token button"))
	b.Sees("No problems", "mail")
}

// The page stays fast with a hundred thousand runs (fewer by default), because it loads one page of them at a
// time.
func TestPageOfManyRuns(t *testing.T) {
	awaitBrowser(t)
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(pageConfig, address))
	hosttest.Install(t, filepath.Join(s.Dir, "plugins"), "noop", hosttest.Noop(t))
	s.Start()
	n := "20000"
	if sitetest.Soak() {
		n = "100000"
	}
	s.Must("send", "default", "noop", "--count", n)
	hosttest.Eventually(t, sitetest.Patience, "the runs", func() bool { return s.Drained("default") })
	b := sitetest.Browse(t, "http://"+address+"/#/runs")
	b.Sees("success", "Older runs")
	b.Click("Older runs")
	hosttest.Eventually(t, sitetest.Patience, "older runs", func() bool {
		return sitetest.Do(b, chromedp.Evaluate[int]("document.querySelectorAll('tbody tr').length")) == 200
	})
}
