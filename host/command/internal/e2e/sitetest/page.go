package sitetest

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

	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

var Screenshots = flag.Bool("screenshots", false, "update docs/screenshots")

// Tab is the dashboard in a headless Chromium.
type Tab struct {
	T   testing.TB
	ctx context.Context
}

// Browse opens the page at an address.
func Browse(t testing.TB, url string) *Tab {
	t.Helper()
	binary := os.Getenv("GUESTHAND_TEST_CHROMIUM")
	if binary == "" {
		t.Skip("GUESTHAND_TEST_CHROMIUM names no Chromium; make test-all sets it")
	}
	o := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(binary), chromedp.NoSandbox, chromedp.DisableGPU,
		chromedp.UserDataDir(t.TempDir()), chromedp.WindowSize(1200, 1040), chromedp.WSURLReadTimeout(Patience),
		chromedp.Flag("disable-quic", true), chromedp.Flag("disable-component-update", true),
		// Chromium calls its makers in the background. The rule also holds for IP addresses.
		chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1, EXCLUDE localhost"), chromedp.Flag("no-proxy-server", true))
	allocated, end := chromedp.NewExecAllocator(context.Background(), o...)
	t.Cleanup(end)
	ctx, cancel := chromedp.NewContext(allocated)
	t.Cleanup(cancel)
	b := &Tab{T: t, ctx: ctx}
	// The browser lives as long as its first context.
	if _, err := chromedp.Run(ctx, chromedp.Navigate("about:blank")); err != nil {
		t.Fatalf("start Chromium: %v", err)
	}
	Do(b, chromedp.Navigate(url))
	return b
}

// Do runs a browser action and returns its result.
func Do[T any](b *Tab, action chromedp.Action[T]) T {
	b.T.Helper()
	ctx, cancel := context.WithTimeout(b.ctx, Patience)
	defer cancel()
	v, err := chromedp.Run(ctx, action)
	if err != nil {
		b.T.Fatalf("browser: %v; the page says:\n%s", err, b.Text())
	}
	return v
}

// Text returns the visible text.
func (b *Tab) Text() string {
	ctx, cancel := context.WithTimeout(b.ctx, 10*time.Second)
	defer cancel()
	text, err := chromedp.Run(ctx, chromedp.Evaluate[string]("document.body.innerText"))
	if err != nil {
		return err.Error()
	}
	return text
}

// Sees waits until the page shows all of the texts.
func (b *Tab) Sees(texts ...string) {
	b.T.Helper()
	var missing string
	end := time.Now().Add(Patience)
	for time.Now().Before(end) {
		shown := b.Text()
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
	b.T.Fatalf("the page does not show %q, but\n%s", missing, b.Text())
}

func (b *Tab) Open(hash string) {
	b.T.Helper()
	Do(b, chromedp.Evaluate[string](fmt.Sprintf("location.hash = %q", hash)))
}

// Click presses the button with this text. It does not aim with the mouse, because a live update may move the button.
func (b *Tab) Click(button string) {
	b.T.Helper()
	b.Until(fmt.Sprintf(`[...document.querySelectorAll('main[aria-busy=false] button:not([data-busy]), aside button')]
		.some((e) => e.innerText === %q && !e.click())`, button))
}

// Press is click for the first element that matches a selector. It waits until that is visible.
func (b *Tab) Press(selector string) {
	b.T.Helper()
	b.Until(fmt.Sprintf(`[document.querySelector(%q)].some((e) => e?.checkVisibility() && !e.focus() && !e.click())`, selector))
}

// Shot saves a screenshot for the docs.
func (b *Tab) Shot(name string) {
	b.T.Helper()
	if !*Screenshots {
		return
	}
	Do(b, chromedp.EmulateViewport(1360, 860)) // wide enough for the navigation in one line
	png := Do(b, chromedp.CaptureScreenshot())
	if err := os.WriteFile(filepath.Join(Root, "docs", "screenshots", name+".png"), png, 0o644); err != nil {
		b.T.Fatal(err)
	}
}

// Tail returns the part of an id that lists show.
func Tail(id string) string { return id[len(id)-8:] }

// Inspect opens views, and checks that they fit the screen and that a screen reader can describe them. With
// GUESTHAND_TEST_AXE, the path of axe.min.js, that checker reads them in three widths, light and dark.
func (b *Tab) Inspect(views ...string) {
	b.T.Helper()
	widths, schemes, check := []int64{390}, []string{"light"}, accessibility
	if path := os.Getenv("GUESTHAND_TEST_AXE"); path != "" {
		axe, err := os.ReadFile(path)
		if err != nil {
			b.T.Fatal(err)
		}
		Do(b, chromedp.Evaluate[bool](string(axe)+";true"))
		widths, schemes, check = []int64{1440, 768, 390}, []string{"light", "dark"}, axeFindings
	}
	for _, view := range views {
		Do(b, chromedp.Evaluate[string]("document.querySelector('main').ariaBusy = 'true'"))
		b.Open(view)
		b.Until("document.querySelector('main').ariaBusy === 'false'")
		for _, width := range widths {
			Do(b, chromedp.EmulateViewport(width, 800))
			b.Until("document.documentElement.scrollWidth <= innerWidth")
			for _, scheme := range schemes {
				Do(b, chromedp.Evaluate[bool](fmt.Sprintf(`document.documentElement.style.colorScheme = %q;
					window.found = null; Promise.resolve(%s).then((all) => { found = all; }); true`, scheme, check)))
				b.Until("found !== null")
				for _, finding := range Do(b, chromedp.Evaluate[[]string]("found")) {
					b.T.Errorf("%.40s, %d pixels, %s: %s", view, width, scheme, finding)
				}
			}
		}
	}
}

const axeFindings = `axe.run({rules: {'target-size': {enabled: true}}}).then((r) => r.violations.map((v) => v.help + ': ' + v.nodes[0].html))`

// Until waits until an expression is true.
func (b *Tab) Until(expression string) {
	b.T.Helper()
	hosttest.Eventually(b.T, Patience, expression, func() bool { return Do(b, chromedp.Evaluate[bool](expression)) })
}

// accessibility returns elements that a screen reader cannot describe.
const accessibility = `[
  ...[...document.querySelectorAll('button,a,select,input')].filter((e) => !(e.textContent || e.ariaLabel || (e.labels && e.labels.length))).map((e) => 'without a name: ' + e.outerHTML),
  ...[...document.querySelectorAll('th')].filter((e) => !e.scope).map((e) => 'a heading without scope: ' + e.innerText),
  ...(document.documentElement.lang ? [] : ['no language']),
  ...(document.querySelectorAll('main').length === 1 ? [] : ['not one main']),
]`

// Follow clicks the first link with this text.
func (b *Tab) Follow(text string) {
	b.T.Helper()
	b.Until(fmt.Sprintf(`[...document.querySelectorAll('nav a, main[aria-busy=false] a')].some((e) => e.innerText === %q && !e.click())`, text))
}
