package main

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/hosttest"
)

// follow clicks the first link with this text.
func (b *tab) follow(text string) {
	b.t.Helper()
	b.until(fmt.Sprintf(`[...document.querySelectorAll('nav a, main[aria-busy=false] a')].some((e) => e.innerText === %q && !e.click())`, text))
}

// confirm waits for a question with these texts, and answers yes.
func (b *tab) confirm(texts ...string) {
	b.t.Helper()
	b.sees(texts...)
	b.press("#confirm-yes")
}

// lists waits until a table has n rows.
func (b *tab) lists(table string, n int) {
	b.t.Helper()
	b.until(fmt.Sprintf(`document.querySelectorAll('main[aria-busy=false] table[aria-label=%q] tbody tr').length === %d`, table, n))
}

// When does the schedule run next?
func TestPageOfSchedules(t *testing.T) {
	awaitBrowser(t)
	address := drivertest.FreeAddress(t)
	s := newSite(t, fmt.Sprintf(pageConfig, address)+
		"[schedules.report]\ncron = '0 6 29 2 *'\nqueue = 'default'\njob = 'orders'\npayload = '0'\n")
	s.puppet("orders")
	s.start()
	b := browse(t, "http://"+address+"/")
	b.follow("Schedules")
	b.sees("report", "0 6 29 2 * UTC", "runs in ", "orders on default", "has not run yet")
	all, err := s.client().Schedules(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	b.until(fmt.Sprintf("document.querySelector('tbody time').dateTime === %q", all[0].Next.Format(time.RFC3339)))
	b.inspect("#/schedules?narrow")
	b.click("Run now")
	b.confirm("Run report now?")
	b.sees("Attempt 1: succeeded")
}

// Send this signal. Its name is the producer's text.
func TestPageSendsASignal(t *testing.T) {
	awaitBrowser(t)
	address, shop := drivertest.FreeAddress(t), newShop(t, "charge await=168h", nil)
	s := newDurableSite(t, embedded, shop, `listen = "none"`, fmt.Sprintf("listen = %q", address),
		"kv = {}", `kv = {}`+"\n"+`secrets = { token = "file:token" }`)
	const secret = "open-sesame-4711"
	s.write("token", secret)
	s.start()
	const order = "<b>7/../$&?#"
	id := s.sendTo("q", "order", order)
	s.sendTo("q", "order", "8")
	s.sendTo("q", "order", secret)
	hosttest.Eventually(t, 5*patience, "all to wait", func() bool { return len(s.runs("--outcome", "delay")) == 3 })
	if out := s.must("runs", "--json") + s.must("runs", "--waiting", "--json"); strings.Contains(out, secret) ||
		!strings.Contains(out, `"awaits":"approval/8"`) {
		t.Errorf("the names of the signals are wrong:\n%s", out)
	}
	b := browse(t, "http://"+address+"/")
	b.follow("Unfinished")
	b.sees("approval/"+order+" until ", "approval/8 until ", "approval/[secret.token] until ", "3 messages")
	b.until("[...document.querySelectorAll('button')].filter((e) => e.innerText === 'Send signal').length === 2")
	b.inspect("#/waiting?text=APPROVAL/%3Cb")
	b.lists("Unfinished", 1)
	b.follow("…" + tail(id))
	b.sees("It waits for the signal approval/"+order+" until ", "Send signal")
	if text := b.text(); strings.Contains(text, "Run now") {
		t.Errorf("the page offers a run that would not happen:\n%s", text)
	}
	b.click("Send signal")
	b.sees("Send the signal approval/" + order + "?")
	do(b, chromedp.SendKeys("#confirm-typed", "refund"))
	b.confirm()
	b.sees("Attempt 2: succeeded")
	if this, other := shop.called(order), shop.called("8"); this != "charge refund" || other != "charge" {
		t.Errorf("the order has made the calls %q, and the other one %q", this, other)
	}
}

// Whose messages wait? Many of them are cancelled at once, and no others.
func TestPageOfCustomers(t *testing.T) {
	awaitBrowser(t)
	address := drivertest.FreeAddress(t)
	s := newSite(t, "customer = 'header:X-Customer'\n"+fmt.Sprintf(pageConfig, address)+
		"[handlers.sync]\nlimits = [{ rate = '1/h', key = 'header:X-Customer' }]\n")
	s.puppet("orders")
	s.puppet("sync")
	s.start()
	const globex = "<i>globex"
	send := func(n int, job, customer, payload string) {
		var ms []drivers.Message
		for range n {
			ms = append(ms, drivers.Message{Job: job, Payload: []byte(payload), Headers: drivers.Header{"X-Customer": {customer}}})
		}
		s.sendAll("default", ms)
	}
	send(13, "sync", "acme", "0")
	send(3, "orders", globex, "11 3600000")
	send(2, "orders", globex, "12;no such order")
	send(1, "orders", "initech", "11 3600000")
	send(2, "orders", "", "11 3600000")
	hosttest.Eventually(t, patience, "the first runs", func() bool { return len(s.runs()) == 9 })
	b := browse(t, "http://"+address+"/")

	b.follow("Runs")
	b.sees(globex+" 5 (2 failed)", "acme 1", "initech 1")
	b.open("#/runs?text=GLOBEX")
	b.lists("Runs", 5)
	b.open("#/runs")
	b.follow("acme")
	b.sees("Only those of acme.")
	b.lists("Runs", 1)

	b.follow("Unfinished")
	b.sees("limit 12 messages\tsync on default\tacme", "delayed 3 messages\torders on default\t"+globex)
	b.shot("waiting")
	b.click("Cancel 12")
	b.confirm("Cancel 12 messages?", "12 of sync on default, for acme.")
	b.sees("Cancelled 12 of 12.")
	b.lists("Unfinished", 6)
	b.follow("2 messages")
	b.sees("without a known customer")
	b.click("Cancel these 2")
	b.confirm("2 of orders on default.")
	b.sees("Cancelled 2 of 2.")
	b.follow("Show all")
	b.lists("Unfinished", 4)

	b.follow(globex)
	b.lists("Unfinished", 3)
	b.press(`table[aria-label=Unfinished] tbody input`)
	b.click("Cancel 1 chosen")
	b.confirm("Cancel 1 message?")
	b.lists("Unfinished", 2)
	b.inspect("#/runs", "#/waiting", "#/waiting?text=globex")

	// A message that has ended meanwhile is counted, and the others are still cancelled.
	b.click("Cancel these 2")
	b.sees("Cancel 2 messages?")
	for _, w := range s.waiting() {
		if w.Customer == globex {
			s.must("cancel", "default", w.ID)
			break
		}
	}
	b.confirm()
	b.sees("Cancelled 1 of 2. 1 could not be cancelled.", "No unfinished messages match.")
	if left := s.waiting(); len(left) != 1 || left[0].Customer != "initech" || s.depth("default") != 1 {
		t.Errorf("these still wait: %+v", left)
	}
}

// Browsers remove the ids . and .. from a path. And the buttons of one message do nothing once another one is asked for.
func TestPageCancelsTheMessageThatItNames(t *testing.T) {
	awaitBrowser(t)
	address := drivertest.FreeAddress(t)
	s := newSite(t, fmt.Sprintf(pageConfig, address))
	s.puppet("orders")
	s.start()
	for _, id := range []string{".", "..", "-"} {
		s.sendAll("default", []drivers.Message{{ID: id, Job: "orders", Payload: []byte("11 3600000")}})
	}
	hosttest.Eventually(t, patience, "the runs", func() bool { return len(s.runs()) == 3 })
	b := browse(t, "http://"+address+"/#/runs/.")
	b.sees("Message .", "It is waiting.", "Cancel")
	do(b, chromedp.Evaluate[string](`window.asked = null;
		const old = [...document.querySelectorAll('main button')].find((e) => e.innerText === 'Cancel');
		addEventListener('hashchange', () => { old.click(); asked = document.getElementById('confirm').open; }, {once: true});
		location.hash = '#/runs/..'`))
	b.until("asked !== null")
	if do(b, chromedp.Evaluate[bool]("asked")) {
		t.Fatal("the page asked to cancel the previous message")
	}
	b.sees("Message ..")
	b.click("Run now")
	b.sees("Attempt 2: delayed")
	b.click("Cancel")
	b.confirm("It is .., of orders on default.")
	b.sees("An operator cancelled it.")
	if left := s.waiting(); len(left) != 2 || left[0].ID == ".." || left[1].ID == ".." {
		t.Errorf("these still wait: %+v", left)
	}
}
