package operating_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// confirm waits for a question with these texts, and answers yes.
func confirm(b *sitetest.Tab, texts ...string) {
	b.T.Helper()
	b.Sees(texts...)
	b.Press("#confirm-yes")
}

// lists waits until a table has n rows.
func lists(b *sitetest.Tab, table string, n int) {
	b.T.Helper()
	b.Until(fmt.Sprintf(`document.querySelectorAll('main[aria-busy=false] table[aria-label=%q] tbody tr').length === %d`, table, n))
}

// When does the schedule run next?
func TestPageOfSchedules(t *testing.T) {
	awaitBrowser(t)
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, "customer = 'header:Customer'\n"+fmt.Sprintf(pageConfig, address)+
		"[schedules.report]\ncron = '0 6 29 2 *'\nqueue = 'default'\njob = 'orders'\npayload = '0'\n")
	s.Puppet("orders")
	s.Start()
	b := sitetest.Browse(t, "http://"+address+"/")
	b.Follow("Schedules")
	b.Sees("report", "0 6 29 2 * UTC", "runs in ", "orders on default", "has not run yet")
	all, err := s.Client().Schedules(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	b.Until(fmt.Sprintf("document.querySelector('tbody time').dateTime === %q", all[0].Next.Format(time.RFC3339)))
	b.Inspect("#/schedules?narrow")
	b.Click("Run now")
	confirm(b, "Run report now?")
	b.Sees("Attempt 1: succeeded")

	fill := func(values string) {
		b.Until(`(() => { const form = document.querySelector('form.panel');
			return !!form && Object.entries(` + values + `).every(([name, value]) => form.elements[name].value = value); })()`)
		b.Click("Save")
	}
	b.Follow("Schedules")
	b.Follow("New schedule")
	fill(`{schedule: 'sync.a', cron: '0 6 29 2', job: 'orders', customer: 'acme', payload: '<b>é', headers: 'Kind: full'}`)
	b.Sees("it has 4 of 5 fields")
	b.Inspect("#/schedules/new?narrow")
	fill(`{schedule: 'sync.a', cron: '0 6 29 2 *', job: 'orders', customer: 'acme', payload: '<b>é', headers: 'Kind: full'}`)
	b.Sees("Its next times are", "orders on default for acme")
	b.Inspect("#/schedules?narrow")
	b.Follow("Edit")
	fill(`{timezone: 'Asia/Tokyo'}`)
	b.Sees("0 6 29 2 * Asia/Tokyo")
	b.Click("Pause")
	b.Sees("paused", "Resume")
	s.Says("schedules show sync.a", 0, "<b>é", "Kind=full", "paused")
	b.Click("Remove")
	confirm(b, "Remove sync.a?")
	b.Until("!document.querySelector('tbody').innerText.includes('sync.a')")
}

// Send this signal. Its name is the producer's text.
func TestPageSendsASignal(t *testing.T) {
	awaitBrowser(t)
	address, shop := drivertest.FreeAddress(t), sitetest.NewShop(t, "charge await=168h", nil)
	s := sitetest.NewDurableSite(t, sitetest.Embedded, shop, `listen = "none"`, fmt.Sprintf("listen = %q", address),
		"kv = {}", `kv = {}`+"\n"+`secrets = { token = "file:token" }`)
	s.Restless("two messages wait for their signals")
	const secret = "open-sesame-4711"
	s.Write("token", secret)
	s.Start()
	const order = "<b>7/../$&?#"
	id := s.SendTo("q", "order", order)
	s.SendTo("q", "order", "8")
	s.SendTo("q", "order", secret)
	hosttest.Eventually(t, 5*sitetest.Patience, "all to wait", func() bool { return len(s.Runs("--outcome", "delay")) == 3 })
	if out := s.Must("runs", "--json") + s.Must("runs", "--waiting", "--json"); strings.Contains(out, secret) ||
		!strings.Contains(out, `"awaits":"approval/8"`) {
		t.Errorf("the names of the signals are wrong:\n%s", out)
	}
	b := sitetest.Browse(t, "http://"+address+"/")
	b.Follow("Unfinished")
	b.Sees("approval/"+order+" until ", "approval/8 until ", "approval/[secret.token] until ", "3 messages")
	b.Until("[...document.querySelectorAll('button')].filter((e) => e.innerText === 'Send signal').length === 2")
	// The buttons stay in view when the table is wider than the window.
	b.Until(`(() => {
		const table = document.querySelector('table[aria-label=Unfinished]');
		table.style.minWidth = '200vw';
		const inView = table.querySelector('td.actions button:last-child').getBoundingClientRect().right <= innerWidth;
		table.style.minWidth = '';
		return inView;
	})()`)
	s.Says("runs --waiting", 0, "ERROR-OR-SIGNAL")
	b.Inspect("#/waiting?text=APPROVAL/%3Cb")
	lists(b, "Unfinished", 1)
	b.Follow("…" + sitetest.Tail(id))
	b.Sees("It waits for the signal approval/"+order+" until ", "Send signal")
	if text := b.Text(); strings.Contains(text, "Run now") {
		t.Errorf("the page offers a run that would not happen:\n%s", text)
	}
	b.Click("Send signal")
	b.Sees("Send the signal approval/" + order + "?")
	sitetest.Do(b, chromedp.SendKeys("#confirm-typed", "refund"))
	confirm(b)
	b.Sees("Attempt 2: succeeded")
	if this, other := shop.Called(order), shop.Called("8"); this != "charge refund" || other != "charge" {
		t.Errorf("the order has made the calls %q, and the other one %q", this, other)
	}
}

// Whose messages wait? Many of them are cancelled at once, and no others.
func TestPageOfCustomers(t *testing.T) {
	awaitBrowser(t)
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, "customer = 'header:X-Customer'\n"+fmt.Sprintf(pageConfig, address)+
		"[handlers.sync]\nlimits = [{ rate = '1/h', key = 'header:X-Customer' }]\n")
	s.Restless("a delayed message stays")
	s.Puppet("orders")
	s.Puppet("sync")
	s.Start()
	const globex = "<i>globex"
	send := func(n int, job, customer, payload string) {
		var ms []drivers.Message
		for range n {
			ms = append(ms, drivers.Message{Job: job, Payload: []byte(payload), Headers: drivers.Header{"X-Customer": {customer}}})
		}
		s.SendAll("default", ms)
	}
	send(13, "sync", "acme", "0")
	send(3, "orders", globex, "11 3600000")
	send(2, "orders", globex, "12;no such order")
	send(1, "orders", "initech", "11 3600000")
	send(2, "orders", "", "11 3600000")
	hosttest.Eventually(t, sitetest.Patience, "the first runs", func() bool { return len(s.Runs()) == 9 })
	b := sitetest.Browse(t, "http://"+address+"/")

	b.Follow("Runs")
	b.Sees(globex+" 5 (2 failed)", "acme 1", "initech 1")
	b.Open("#/runs?text=GLOBEX")
	lists(b, "Runs", 5)
	b.Open("#/runs")
	b.Follow("acme")
	b.Sees("Only those of acme.")
	lists(b, "Runs", 1)

	b.Follow("Unfinished")
	b.Sees("limit 12 messages\tsync on default\tacme", "delayed 3 messages\torders on default\t"+globex)
	b.Click("Cancel 12")
	confirm(b, "Cancel 12 messages?", "12 of sync on default, for acme.")
	b.Sees("Cancelled 12 of 12.")
	lists(b, "Unfinished", 6)
	b.Follow("2 messages")
	b.Sees("without a known customer")
	b.Click("Cancel these 2")
	confirm(b, "2 of orders on default.")
	b.Sees("Cancelled 2 of 2.")
	b.Follow("Show all")
	lists(b, "Unfinished", 4)

	b.Follow(globex)
	lists(b, "Unfinished", 3)
	b.Press(`table[aria-label=Unfinished] tbody input`)
	b.Click("Cancel 1 chosen")
	confirm(b, "Cancel 1 message?")
	lists(b, "Unfinished", 2)
	b.Inspect("#/runs", "#/waiting", "#/waiting?text=globex")

	// A message that has ended meanwhile is counted, and the others are still cancelled.
	b.Click("Cancel these 2")
	b.Sees("Cancel 2 messages?")
	for _, w := range s.Waiting() {
		if w.Customer == globex {
			s.Must("cancel", "default", w.ID)
			break
		}
	}
	confirm(b)
	b.Sees("Cancelled 1 of 2. 1 could not be cancelled.", "No unfinished messages match.")
	if left := s.Waiting(); len(left) != 1 || left[0].Customer != "initech" || s.Depth("default") != 1 {
		t.Errorf("these still wait: %+v", left)
	}
}

// Browsers remove the ids . and .. from a path. And the buttons of one message do nothing once another one is asked for.
func TestPageCancelsTheMessageThatItNames(t *testing.T) {
	awaitBrowser(t)
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(pageConfig, address))
	s.Restless("delayed messages stay")
	s.Puppet("orders")
	s.Start()
	for _, id := range []string{".", "..", "-"} {
		s.SendAll("default", []drivers.Message{{ID: id, Job: "orders", Payload: []byte("11 3600000")}})
	}
	hosttest.Eventually(t, sitetest.Patience, "the runs", func() bool { return len(s.Runs()) == 3 })
	b := sitetest.Browse(t, "http://"+address+"/#/runs/.")
	b.Sees("Message .", "It is waiting.", "Cancel")
	sitetest.Do(b, chromedp.Evaluate[string](`window.asked = null;
		const old = [...document.querySelectorAll('main button')].find((e) => e.innerText === 'Cancel');
		addEventListener('hashchange', () => { old.click(); asked = document.getElementById('confirm').open; }, {once: true});
		location.hash = '#/runs/..'`))
	b.Until("asked !== null")
	if sitetest.Do(b, chromedp.Evaluate[bool]("asked")) {
		t.Fatal("the page asked to cancel the previous message")
	}
	b.Sees("Message ..")
	b.Click("Run now")
	b.Sees("Attempt 2: delayed")
	b.Click("Cancel")
	confirm(b, "It is .., of orders on default.")
	b.Sees("An operator cancelled it.")
	if left := s.Waiting(); len(left) != 2 || left[0].ID == ".." || left[1].ID == ".." {
		t.Errorf("these still wait: %+v", left)
	}
}
