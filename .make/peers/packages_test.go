package peers_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/hosttest"
)

const (
	packagesBegin = "<!-- make bench packages: begin -->"
	packagesEnd   = "<!-- make bench packages: end -->"
)

// packageUses are the beginnings of scripts. Each defines total, which adds up the items of an order.
var packageUses = []string{
	`import _ from "lodash"; import { formatISO } from "date-fns";
	const total = (order) => formatISO(new Date()) && _.sum(order.items);`,
	// workerd lets only a script's start generate code, and Handlebars does that at a template's first use.
	`import Handlebars from "handlebars"; import { XMLBuilder } from "fast-xml-parser";
	const line = Handlebars.compile("{{sum}}"); line({ sum: 0 });
	const total = (order) => new XMLBuilder().build(order) && +line({ sum: order.items.reduce((a, b) => a + b) });`,
	`import { z } from "zod"; const Order = z.object({ items: z.array(z.number()) });
	const total = (order) => Order.parse(order).items.reduce((a, b) => a + b);`,
	`import Stripe from "stripe"; const stripe = new Stripe("none", { telemetry: false });
	const total = (order) => stripe.webhooks && order.items.reduce((a, b) => a + b);`,
}

// TestPackagesTable deploys thousands of scripts that use packages, and compares their wakes and a new host with workerd. It
// writes its own part of docs/reference/benchmarks.md. `.make/bench packages` runs it.
func TestPackagesTable(t *testing.T) {
	if os.Getenv(outputVariable) == "" || os.Getenv(densityVariable) == "" || runtime.GOOS != "linux" {
		t.Skip("it needs Linux, " + outputVariable + " and " + densityVariable + ": .make/bench runs this")
	}
	scripts, some := scaled(3000), scaled(200)
	host := newHost(t)
	var p page
	p.line("\nMeasured on %s\n", machineLine(host.bench(100, "--broker", "memory", "--rate", "0"), "each figure once"))

	peer := startWorkerd(t, some, renamed(bundlesForWorkerd(t)))
	peerLoad := peer.untilAnswer(some-1) / float64(some)
	peer.stop()

	store := redistest.Start(t).URL
	module := renamed(modulesWithPackages(t, host))
	site := newStoreSite(t, host, store, "")
	first := site.start()
	first.await("its API", func() bool { _, err := first.request("/healthz", ""); return err == nil })
	site.deploy(scripts, module, func(int) string { return "" })
	first.awaitChecks(scripts)
	first.rest()
	wake := first.cpuOf(func() {
		for i := scripts - some; i < scripts; i++ { // the earliest images may have made room for these
			first.untilAnswer(i)
		}
	}) / float64(some)
	first.stop()

	second := newStoreSite(t, host, store, "").start()
	second.untilAnswer(scripts - 1)
	second.awaitChecks(scripts)
	second.rest()
	atRest := second.cpu()
	second.stop()

	p.table("CPU time", "workerd", "guesthand", "ratio", "target")
	p.line("| to load a script (guesthand wakes it, and runs a message) | %s ms | %s ms | %s | 0.5 |",
		number(1000*peerLoad), number(1000*wake), number(wake/peerLoad))
	peerAll := peerLoad * float64(scripts)
	p.line("| of a new host with %d scripts, until it has answered and rests | %s s | %s s | %s | 0.1 |",
		scripts, number(peerAll), number(atRest), number(atRest/peerAll))
	p.line("")
	fmt.Print(p.String())
	if err := replacePart(os.Getenv(outputVariable), packagesBegin, packagesEnd, p.String()); err != nil {
		t.Fatal(err)
	}
}

// renamed returns copies of the given scripts or modules in turn. Each has its own name in the place of the first script's.
func renamed(originals [][]byte) func(i int) []byte {
	return func(i int) []byte {
		return bytes.ReplaceAll(originals[i%len(originals)], []byte(scriptName(0)), []byte(scriptName(i)))
	}
}

// withPackages writes each of packageUses with a handler into a folder that has the packages, and returns what build has made of it.
func withPackages(t *testing.T, handler string, build func(dir string) *exec.Cmd) (all [][]byte) {
	dir := t.TempDir()
	if err := os.Symlink(filepath.Join(os.Getenv(densityVariable), "node_modules"), filepath.Join(dir, "node_modules")); err != nil {
		t.Fatal(err)
	}
	for _, use := range packageUses {
		writeIn(t, dir, "job.js", use+"\n"+fmt.Sprintf(handler, scriptName(0)))
		c := build(dir)
		c.Dir = dir
		succeed(t, c)
		built, err := os.ReadFile(filepath.Join(dir, "built.wasm"))
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, built)
	}
	return all
}

func modulesWithPackages(t *testing.T, host *measuredHost) [][]byte {
	return withPackages(t, "export default (message) => ({ who: %q, total: total(message.json()) });", func(dir string) *exec.Cmd {
		return host.command(dir, "build", "job.js", "-o", "built.wasm")
	})
}

func bundlesForWorkerd(t *testing.T) [][]byte {
	const handler = "export default { fetch: async (request) => Response.json({ who: %q, total: total(await request.json()) }) };"
	return withPackages(t, handler, func(dir string) *exec.Cmd {
		return exec.Command(filepath.Join(dir, "node_modules/.bin/esbuild"), "job.js", "--bundle", "--format=esm", "--log-level=error",
			"--conditions=workerd,worker,browser", "--outfile=built.wasm")
	})
}

// newStoreSite returns the folder of a host that has its handlers in Redis. Its cache has the compiled interpreter.
// queue has more keys of the queue, and may go on with other tables.
func newStoreSite(t *testing.T, host *measuredHost, store, queue string) *denseSite {
	s := &denseSite{t: t, host: host, dir: t.TempDir(), address: freeAddress(t)}
	writeIn(t, s.dir, "config.toml", fmt.Sprintf("[admin]\nlisten = %q\n[brokers.b]\ndriver = 'redis'\nurl = %q\n[queues.q]\nbroker = 'b'\n%s\n"+
		"[store]\nbroker = 'b'\nhandlers = true\nkey = 'file:key'\n", s.address, store, queue))
	writeIn(t, s.dir, "key", "a key for the benchmark")
	hosttest.ShareCache(t, filepath.Join(s.dir, "data"))
	return s
}

// deploy deploys two scripts at a time. query returns the parameters of a script's request.
func (s *denseSite) deploy(scripts int, module func(i int) []byte, query func(i int) string) {
	var deploys sync.WaitGroup
	for first := range 2 {
		deploys.Go(func() {
			for i := first; i < scripts && !s.t.Failed(); i += 2 {
				const boundary = "the-boundary-of-the-benchmarks-form"
				form := fmt.Appendf(nil, "--%s\r\nContent-Disposition: form-data; name=module\r\n\r\n%s\r\n--%[1]s--\r\n", boundary, module(i))
				s.call(http.MethodPost, "/v1/handlers/"+scriptName(i)+"/versions?"+query(i), "multipart/form-data; boundary="+boundary, form)
			}
		})
	}
	if deploys.Wait(); s.t.Failed() {
		s.t.FailNow()
	}
}

// call makes a request through the host's socket.
func (s *denseSite) call(method, path, contentType string, body []byte) {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(s.dir, "data", "guesthand.sock"))
	}
	request, err := http.NewRequest(method, "http://localhost"+path, bytes.NewReader(body))
	if err != nil {
		s.t.Error(err)
		return
	}
	request.Header.Set("Content-Type", contentType)
	res, err := (&http.Transport{DialContext: dial, DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		s.t.Errorf("%s %s: %v", method, path, err)
		return
	}
	defer res.Body.Close()
	if text, err := io.ReadAll(res.Body); err != nil || res.StatusCode >= 300 {
		s.t.Errorf("%s %s: %s, %v: %.500s", method, path, res.Status, err, text)
	}
}
