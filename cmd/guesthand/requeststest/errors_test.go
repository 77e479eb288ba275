package requeststest_test

import (
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/guesthand/guesthand/cmd/guesthand/bundle"
)

// serve returns a server that the test closes.
func serve(t *testing.T, start func(*httptest.Server), answer http.HandlerFunc) *server {
	web := httptest.NewUnstartedServer(answer)
	web.Config.ErrorLog = log.New(io.Discard, "", 0)
	start(web)
	t.Cleanup(web.Close)
	return &server{url: web.URL}
}

func TestFetchFailsAsInNode(t *testing.T) {
	e, wasm := newEngine(t), must(bundle.Script("testdata/javascript/handler.js", false)).Module()
	// codes returns what fetch and node:http say about a URL.
	codes := func(url string) string {
		return fmt.Sprintf(`const url = %s + "?secret";
			const e = await fetch(url).then((r) => r.arrayBuffer()).catch((e) => e);
			const other = await new Promise((end) => http.get(url, (r) => r.on("error", end).resume()).on("error", end));
			if ([e, e.cause, other].some((e) => /secret/.test(e.message + e.stack))) return "a text has the secret";
			return [e instanceof TypeError, e.message, e.cause.code, other.code]`, url)
	}
	s := newServer(t)
	s.start(t, e, wasm, "").evaluate(t, [][2]string{
		{codes(`"http://127.0.0.1:1/secret"`), "true,fetch failed,ECONNREFUSED,ECONNREFUSED"},
		{codes(`base + "/broken/0"`), "true,fetch failed,UND_ERR_SOCKET,ECONNRESET"},
		{codes(`base + "/broken/3000000"`), "true,terminated,UND_ERR_SOCKET,ECONNRESET"},
		{`return fetch("http://127.0.0.1:1").catch((e) => [e instanceof guesthand.HostError, e.code, e.answer, e.systemCode])`,
			"true,-4,not available,ECONNREFUSED"},
		{`return new TypeError("fetch failed") instanceof guesthand.HostError`, "false"},
		{`await fetch("http://127.0.0.1:1/secret")`, "!GET http://127.0.0.1:1/...: not available ("},
		{`return fetch("http://me:secret@127.0.0.1:1?a@secret").catch((e) => /secret/.test(e.message + e.cause?.message))`, "false"},
		{`return fetch("http://127.0.0.1:2/secret").catch(String)`, "HostError: GET http://127.0.0.1:2/...: not granted"},
		{`return fetch("/secret").catch((e) => [e, e.cause.code])`, "TypeError: GET /...: not granted,ERR_INVALID_URL"},
	})
	s.start(t, e, wasm, `http.timeout = "100ms"`).evaluate(t, [][2]string{
		{`return fetch(base + "/left").catch((e) => [e.message, e.code, /^UND_ERR_.*_TIMEOUT$/.test(e.cause.code)])`, "fetch failed,-6,true"},
	})
	resets := serve(t, (*httptest.Server).Start, func(w http.ResponseWriter, _ *http.Request) {
		conn, _, err := http.NewResponseController(w).Hijack()
		must(0, err)
		must(0, conn.(*net.TCPConn).SetLinger(0))
		conn.Close()
	})
	for s, want := range map[*server]string{
		resets: "ECONNRESET,ECONNRESET",
		serve(t, (*httptest.Server).StartTLS, http.NotFound): "DEPTH_ZERO_SELF_SIGNED_CERT,DEPTH_ZERO_SELF_SIGNED_CERT",
		{url: "https" + s.url[len("http"):]}:                 "ERR_SSL_WRONG_VERSION_NUMBER,EPROTO",
	} {
		s.start(t, e, wasm, "").evaluate(t, [][2]string{{codes(`base + "/"`), "true,fetch failed," + want}})
	}
}
