package operating_test

import (
	"fmt"
	"testing"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

func TestPageOfManyHandlers(t *testing.T) {
	awaitBrowser(t)
	address := drivertest.FreeAddress(t)
	s := sitetest.New(t, fmt.Sprintf("%s[admin]\nlisten = %q\n", sitetest.Quiet, address))
	s.ExpectError("plugin refused")
	for i := range 250 {
		s.Put(fmt.Sprintf("h%03d.wasm", i), hosttest.Noop(t))
	}
	s.Put("zebra.wasm", []byte("garbage"))
	s.Start()
	s.Must("send", "q", "h249", "--payload", "x", "--wait")
	b := sitetest.Browse(t, "http://"+address+"/#/handlers")
	rows := func(n int) {
		b.Until(fmt.Sprintf("document.querySelectorAll('[aria-label=Handlers] tbody tr').length === %d", n))
	}
	search := func(text string) {
		b.Until(fmt.Sprintf("[...document.querySelectorAll('main[aria-busy=false] [name=search]')].some((f) => (f.value = %q) && !f.form.requestSubmit())", text))
	}

	b.Sees("251 handlers", "h099", "idle")
	rows(100)
	b.Follow("Next page")
	b.Sees("h100", "h199")
	search("broken")
	b.Sees("1 handler", "zebra")
	rows(1)

	b.Open("#/setup")
	b.Sees("The effective settings", "h099")
	search("h24")
	rows(10)

	b.Open("#/runs")
	b.Sees("succeeded", "h249")
	b.Until("[...document.querySelectorAll('input[aria-label=Job]')].some((f) => (f.value = 'h248') && f.dispatchEvent(new Event('change')))")
	b.Sees("No runs match.")
	b.Inspect("#/handlers", "#/overview")
}
