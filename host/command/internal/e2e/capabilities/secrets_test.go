package capabilities_test

import (
	"encoding/base64"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/config/records"
)

const markerConfig = `
[brokers.b]
driver = "embedded"
[queues.q]
broker = "b"
retry = { max_attempts = 1 }
[handlers.leak]
secrets = { KEY = "file:key" }
config = { server = %[1]q, other = %[2]q, shop = "shop-7" }
record = { share = 1, redact = ["card", "shop"] }
error = 400
[handlers.leak.http]
allow = [%[1]q]
allow_private = ["127.0.0.1"]
response = "4KiB"
roots = "roots.pem"
inject = { %[1]q = { X-Token = "file:token" } }
[admin]
listen = "none"
[log]
level = "debug"
[trace]
endpoint = %[3]q
`

const markerScript = `export default async function (message) {
  const { how, card } = message.json(), key = guesthand.secret("KEY"), basic = btoa("user:" + key);
  console.log("calling with", key, JSON.stringify({ key }), basic);
  if (how === "cut") throw new Error("x".repeat(385) + key);
  const server = guesthand.config(how === "refused" ? "other" : "server");
  await fetch(guesthand.config("server") + "/ok?shop=" + guesthand.config("shop") + "&card=" + card);
  const url = server + "/" + how + "/" + encodeURIComponent(key) + "?" + new URLSearchParams({ key, basic });
  const response = await fetch(how === "malformed" ? "::" + url : url, {
    method: "POST", headers: { "X-Key": key, "X-Basic": basic }, body: JSON.stringify({ key, basic, number: card }),
  });
  throw new Error(url + " said " + (await response.text()));
}`

// A secret is in the path, query, headers and body of requests that fail in every way. No text shows it, and no file has
// it. The records, which also lack a card's number, still replay.
func TestNoSecretInAnyText(t *testing.T) {
	t.Parallel()
	const key, token, card = `MARKER"/+ &=key-MARKER`, "Bearer MARKER-token", "4111222233334444"
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch strings.Split(r.URL.Path, "/")[1] {
		case "hangup":
			panic(http.ErrAbortHandler)
		case "large":
			fmt.Fprint(w, strings.Repeat(key, 1000))
		case "loop":
			http.Redirect(w, r, r.URL.RequestURI(), http.StatusTemporaryRedirect)
		case "echo":
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprint(w, r.Header.Get("X-Token"), " ", r.Header.Get("X-Basic"), " ", r.URL.Path)
			io.Copy(w, r.Body)
		}
	}))
	defer server.Close()
	other := httptest.NewServer(http.NotFoundHandler())
	defer other.Close()
	traces := sitetest.Collect(t)
	s := sitetest.New(t, fmt.Sprintf(markerConfig, server.URL, other.URL, traces.URL))
	s.Write("key", key)
	s.Write("token", token)
	s.Write("roots.pem", "\ufeff"+string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})))
	s.Write("leak.js", markerScript)
	s.Must("build", "leak.js", "-o", "plugins/leak.wasm")
	p := s.Start()
	var ids []string
	for _, how := range strings.Fields("hangup large loop echo refused malformed cut") {
		ids = append(ids, s.SendTo("q", "leak", fmt.Sprintf(`{"how":%q,"card":%q}`, how, card)))
	}
	stored := func() (text string, n int) {
		for run, err := range records.Read(filepath.Join(s.Dir, "data", "records"), "leak") {
			if err != nil {
				t.Fatal(err)
			}
			text, n = text+run.End.Text+string(run.Payload), n+1
			for _, c := range run.Calls {
				text += records.CallText(&c) + records.AnswerText(c.Answer)
			}
		}
		return text, n
	}
	hosttest.Eventually(t, sitetest.Patience, "dead letters and records", func() bool {
		_, n := stored()
		return n == len(ids) && s.Queue("q").Dead == len(ids)
	})
	reply, stderr, _ := s.Do("send", "q", "leak", "--payload", `{"how":"echo","card":"`+card+`"}`, "--wait")
	shown := reply + stderr + s.Shown(ids[3])
	for _, path := range []string{"problems", "causes", "messages/" + ids[3] + "/calls?queue=q&job=leak"} {
		text, err := s.Get("/v1/" + path)
		if err != nil {
			t.Fatal(err)
		}
		shown += text
	}
	p.Stop()
	recorded, n := stored()
	for place, text := range map[string]string{"log": p.All(), "commands and API": shown, "data": s.Stored(),
		"traces": traces.Text(), "records": recorded} {
		for _, form := range []string{"MARKER", base64.StdEncoding.EncodeToString([]byte("user:" + key))[8:16]} {
			if i := strings.Index(text, form); i >= 0 {
				t.Errorf("%s: %q", place, text[max(0, i-150):min(len(text), i+50)])
			}
		}
		if !strings.Contains(text, "[secret.KEY") {
			t.Errorf("%s: no text of the handler", place)
		}
	}
	if strings.Contains(recorded, card) || strings.Contains(recorded, "shop-7") {
		t.Errorf("a redacted value is recorded: %s", recorded)
	}
	if out, stderr, _ := s.Do("compare", "plugins/leak.wasm"); out != fmt.Sprintf("0 of %d messages differ\n", n) {
		t.Errorf("the same module:\n%s%s", out, stderr)
	}
}
