package operating_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

const versionsPageConfig = `[brokers.b]
driver = "embedded"
[queues.default]
broker = "b"
retry = {}
[queues.other]
broker = "b"
[store]
handlers = true
key = "file:key"
[admin]
listen = %q
[admin.tokens]
release = { token = "file:release", roles = ["read", "deploy"] }
reader = { token = "file:reader", roles = ["read"] }
queue = { token = "file:queue", roles = ["read", "deploy"], queues = ["default", "other/mail"] }
`

// The first version succeeds with every message. The second one, the puppet, fails if the payload says so.
func TestPageOfVersions(t *testing.T) {
	awaitBrowser(t)
	const label, failing = "<img src=x> & <b>new</b>", "12;no <i>rate</i>"
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf(versionsPageConfig, address))
	s.ExpectError("plugin refused")
	secret := func(name string) string { return name + strings.Repeat("-0123456789", 3) }
	for _, name := range []string{"key", "release", "reader", "queue"} {
		s.Write(name, secret(name))
	}
	hosttest.Install(t, filepath.Join(s.Dir, "plugins"), "orders", hosttest.Noop(t))
	s.Write("next.wasm", string(hosttest.Puppet(t)))
	s.Write("damaged.wasm", "garbage")
	s.Start()
	first := s.Digest("orders")
	b := sitetest.Browse(t, "http://"+address+"/#/handlers")
	logIn := func(name string) {
		t.Helper()
		b.Until(fmt.Sprintf("!sessionStorage.setItem('guesthand-token', %q)", secret(name)))
		sitetest.Do(b, chromedp.Reload())
	}
	confirm := func(button, question string) {
		t.Helper()
		b.Click(button)
		b.Sees(question)
		b.Press("#confirm-yes")
	}
	deploy := func(file, share string) {
		t.Helper()
		b.Sees("Deploy a version")
		sitetest.Do(b, chromedp.SetUploadFiles("[name=module]", []string{filepath.Join(s.Dir, file)}))
		b.Until(fmt.Sprintf("$('deploy').elements.label.value = %q, $('deploy').elements.canary.value = %q, true", label, share))
		confirm("Deploy", "Deploy a new version of orders?")
	}
	awaitServing := func(what string, isFirst bool) {
		t.Helper()
		hosttest.Eventually(t, sitetest.Patience, what, func() bool { return (s.Digest("orders") == first) == isFirst })
	}
	awaitCanary := func() {
		t.Helper()
		b.Sees("Version 2 gets 100 % of the messages")
		b.Until(`!document.querySelector('[aria-label=Hosts]')`)
	}

	logIn("release")
	b.Follow("orders")
	b.Sees("Versions of orders", "serving", cli.Short(first), "a file")
	deploy("damaged.wasm", "")
	b.Sees("Deploy: the host refuses orders")

	// A canary shows its progress. Its failure costs the message nothing.
	deploy("next.wasm", "100")
	awaitCanary()
	s.Must("send", "default", "orders", "--payload", "0", "--wait")
	s.Must("send", "default", "orders", "--payload", failing, "--wait")
	b.Sees(label, "release", "1 of 100", "1 of 3", "no <i>rate</i>")
	if sitetest.Do(b, chromedp.Evaluate[bool]("!!document.querySelector('main :is(img, b, i):not(figure *)')")) {
		t.Error("the page has made elements of a label or an error, want text")
	}
	b.Press("main section a")
	b.Sees("succeeded", "Attempt 1: fell-back", "no <i>rate</i>", "Attempt 1: succeeded")
	id := sitetest.Do(b, chromedp.Evaluate[string]("location.hash.split('/').pop()"))
	s.Says("runs --id "+id, 0, "fell-back", "acked")
	history, err := s.Get("/v1/history") // the runs may be in two periods
	if err != nil || !strings.Contains(history, `"fell-back":1`) || strings.Contains(history, `"permanent"`) {
		t.Errorf("GET /v1/history = %s, %v, want one run that fell back, and no failure", history, err)
	}

	// Neither a reading token nor one that does not name the job may change it.
	for _, name := range []string{"reader", "queue"} {
		logIn(name)
		b.Open("#/overview")
		b.Sees("No problems", "canary 100 %")
		b.Follow("orders")
		b.Sees(label, "1 of 3")
		if n := sitetest.Do(b, chromedp.Evaluate[int]("document.querySelectorAll('main :is(button, input):not(figure *)').length")); n != 0 {
			t.Errorf("token %s sees %d buttons and fields, want none", name, n)
		}
	}

	logIn("release")
	confirm("Reject", "Reject version 2?")
	b.Sees("The last canary", "rejected", "decided by release")
	deploy("next.wasm", "100")
	awaitCanary()
	confirm("Accept", "Accept version 2?")
	b.Sees("accepted", "previous")
	awaitServing("the canary to take over", false)
	s.Says("send default orders --payload 12 --wait", 1, "permanent")

	confirm("Roll back", "Roll back to version 1?")
	awaitServing("the rollback", true)
	s.Must("send", "default", "orders", "--payload", failing, "--wait")
	b.Inspect("#/handlers", "#/handlers/orders")

	b.Click("Remove")
	b.Sees("Remove orders?", "Its stored values")
	b.Until("!!($('confirm-value').value = 'true')")
	b.Press("#confirm-yes")
	b.Sees("orders is removed, with its values.", "No version of this job serves.")
	b.Open("#/handlers/unknown")
	b.Sees("This host has no versions of this job.")
}
