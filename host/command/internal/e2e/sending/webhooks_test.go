package sending_test

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

// webhookSite is a host whose messages stay in their queue.
type webhookSite struct {
	*sitetest.Site
	config     string
	api, hooks string // the two addresses
}

func startWebhooks(t *testing.T, broker, secret, hooks string) webhookSite {
	s := webhookSite{api: drivertest.FreeAddress(t), hooks: drivertest.FreeAddress(t)}
	s.config = broker + fmt.Sprintf("[queues.q]\nbroker = 'b'\n[admin]\nlisten = %q\nwebhook_listen = %q\ntoken = 'file:token'\n", s.api, s.hooks) + hooks
	s.Site = sitetest.New(t, s.config)
	s.Write("token", "token")
	s.Write("secret", secret)
	s.Write("job.js", `export default (m) => [m.text, ...["Webhook-Name", "X-Event", "Stripe-Signature", "X-Other", "Guesthand-Reply-To"].map((h) => m.header(h) ?? "-")].join("|")`)
	s.Start()
	s.Must("deploy", "job.js")
	return s
}

func webhook(name, verify, more string) string {
	return fmt.Sprintf("[webhooks.%s]\nqueue = 'q'\njob = 'job'\nverify = %q\nsecret = 'file:secret'\n%s\n", name, verify, more)
}

// call sends a request, and fails the test unless the answer has a status and a text.
func (s webhookSite) call(method, url string, headers map[string]string, body string, status int, text string) {
	s.T.Helper()
	req, err := http.NewRequestWithContext(s.T.Context(), method, "http://"+url, strings.NewReader(body))
	check(s.T, err)
	req.Host = "hooks.example.com"
	for name, value := range headers {
		req.Header.Set(name, value)
	}
	res, err := http.DefaultClient.Do(req)
	check(s.T, err)
	defer res.Body.Close()
	answer, err := io.ReadAll(res.Body)
	if err != nil || res.StatusCode != status || !strings.Contains(string(answer), text) || res.Close != (status != http.StatusOK || method == "GET") {
		s.T.Fatalf("%s %s: %d %s, closes %v, %v; want %d and %q", method, url, res.StatusCode, answer, res.Close, err, status, text)
	}
}

func (s webhookSite) result(id, want string) {
	s.T.Helper()
	if result := strings.TrimSpace(s.Must("runs", "--id", id, "--wait", "--timeout", "1m")); result != want {
		s.T.Errorf("the handler has got %q, want %q", result, want)
	}
}

func macOf(secret, text string) string {
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(text))
	return hex.EncodeToString(mac.Sum(nil))
}

func TestWebhooks(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Killable)
	s := startWebhooks(t, fmt.Sprintf("[brokers.b]\ndriver = 'redis'\nurl = %q\n", server.URL), "first", webhook("slack", "slack", "")+
		webhook("slow", "hmac", "signature = 'X-Mac'\nrate = '1/h'")+
		webhook("shop", "hmac", "signature = 'X-Mac'\nid = 'json:/id'\nheaders = ['X-Event']\nmax_size = '1KiB'"))
	s.ExpectOutage()
	s.Restless("the broker stays away")
	signed := func(secret, body string) map[string]string {
		return map[string]string{"X-Mac": macOf(secret, body), "X-Event": "paid", "X-Other": "x", "Guesthand-Reply-To": "x", "Guesthand-Id": "x",
			"Origin": "https://shop.example"}
	}
	post := func(hook, secret, body string, status int, text string) {
		t.Helper()
		s.call("POST", s.hooks+"/webhooks/"+hook, signed(secret, body), body, status, text)
	}
	post("shop", "first", `{"id":"a"}`, 200, `{"id":"a"}`)
	s.result("a", `{"id":"a"}|shop|paid|-|-|-`)
	s.call("POST", s.api+"/webhooks/shop", signed("first", `{"id":"a"}`), `{"id":"a"}`, 200, `"duplicate":true`)
	s.Says("status", 0, "no problems")

	for _, path := range []string{"/", "/metrics", "/v1/queues/q/jobs/job", "/webhooks/shop/x", "/webhooks/../v1/reload"} {
		for _, method := range []string{"GET", "POST"} {
			s.call(method, s.hooks+path, map[string]string{"Authorization": "Bearer token"}, "", 404, "only POST /webhooks/NAME")
		}
	}
	s.call("POST", s.api+"/webhooks/../v1/reload", nil, "", 401, "token")
	post("none", "first", "", 404, "no webhook")
	post("shop", "wrong", `{"id":"b"}`, 401, "the signature is wrong")
	s.Says("status", 0, "no problems", "note: webhook shop has refused requests", "1 request")
	for path, answer := range map[string]string{"/healthz": "ok", "/webhooks/shop/": ""} {
		s.call("GET", s.hooks+path, nil, "", 200, answer)
	}
	post("shop", "first", strings.Repeat("x", 1025), 413, "too large")
	post("slow", "wrong", "", 401, "wrong") // does not use up the rate
	post("slow", "first", "", 200, "id")
	post("slow", "first", "", 429, "too many")
	s.Says("status", sitetest.ExitNotFine, "webhook shop has refused requests: the signature is wrong", "raise max_size", "raise rate", "1 request")
	if n := s.Metric(`guesthand_webhook_requests_total{result="wrong_signature",webhook="shop"}`); n != 1 {
		t.Errorf("the metrics count %v wrong signatures, want 1", n)
	}

	now, challenge := strconv.FormatInt(time.Now().Unix(), 10), `{"type":"url_verification","challenge":"abc"}`
	s.call("POST", s.hooks+"/webhooks/slack", map[string]string{"X-Slack-Request-Timestamp": now,
		"X-Slack-Signature": "v0=" + macOf("first", "v0:"+now+":"+challenge)}, challenge, 200, "abc")

	s.Write("secret", "second")
	s.Write("old", "first")
	s.Write("config.toml", s.config+"old_secret = 'file:old'\n")
	s.Says("reload", 0, "webhooks")
	post("shop", "first", `{"id":"c"}`, 200, "c")
	post("shop", "second", `{"id":"d"}`, 200, "d")
	s.Write("config.toml", s.config)
	s.Must("reload")
	post("shop", "first", `{"id":"e"}`, 401, "wrong")

	s.Posted("job", http.Header{"Guesthand-Id": {"relayed"}, "Stripe-Signature": {"t=1,v1=abc"}}, "{}")
	s.result("relayed", "{}|-|-|t=1,v1=abc|-|-")
	hosttest.Eventually(t, sitetest.Patience, "the queue to drain", func() bool { return s.Drained("q") })
	if runs := s.Runs(); len(runs) != 5 {
		t.Errorf("%d messages have run, want a, c, d, relayed and one of slow", len(runs))
	}
	server.Kill()
	post("shop", "second", `{"id":"f"}`, 503, "has not confirmed")
	s.call("GET", s.hooks+"/readyz", map[string]string{"Authorization": "Bearer token"}, "", 503, `"reasons":[]`)
}

func TestWebhooksSignedByTheProviders(t *testing.T) {
	t.Parallel()
	libraries := sitetest.Provided(t, "GUESTHAND_TEST_WEBHOOKS")
	const secret, body = "whsec_dGhlIHNlY3JldCBvZiB0aGlzIHRlc3Qh", `{"id": "stripe", "event_id": "slack", "text": "café ☕"}`
	var hooks string
	for _, name := range []string{"stripe", "github", "shopify", "slack", "standard"} {
		hooks += webhook(name, name, "")
	}
	s := startWebhooks(t, sitetest.Embedded, secret, hooks+webhook("svix", "standard", ""))
	s.Write("sign.mjs", string(sitetest.Testdata(t, "webhooks/sign.mjs")))
	s.Shell(`ln -s "$LIBRARIES/node_modules" .`, "LIBRARIES="+libraries)
	signedAt := func(at time.Time) (all map[string]map[string]string) {
		out := s.Shell(fmt.Sprintf(`node --no-warnings sign.mjs "$SECRET" "$BODY" %d`, at.Unix()), "SECRET="+secret, "BODY="+body,
			"PYTHON="+filepath.Join(libraries, "bin", "python"))
		if err := json.Unmarshal([]byte(out), &all); err != nil || len(all) != 6 {
			t.Fatalf("sign.mjs printed %s: %v", out, err)
		}
		return all
	}
	old := signedAt(time.Now().Add(-6 * time.Minute))
	for name, headers := range signedAt(time.Now()) {
		url := s.hooks + "/webhooks/" + name
		s.call("POST", url, headers, strings.Replace(body, "caf", "cag", 1), 401, "the signature is wrong")
		if name != "github" && name != "shopify" { // these sign no time
			s.call("POST", url, old[name], body, 401, "the signed time")
		}
		s.call("POST", url, headers, body, 200, "")
		s.call("POST", url, headers, body, 200, "")
		if result := s.Must("runs", "--id", name, "--wait", "--timeout", "1m"); !strings.HasPrefix(result, body+"|"+name) {
			t.Errorf("%s: the handler has got %q", name, result)
		}
	}
	hosttest.Eventually(t, sitetest.Patience, "the queue to drain", func() bool { return s.Drained("q") })
	if runs := s.Runs(); len(runs) != 6 {
		t.Errorf("%d messages have run, want one of each provider", len(runs))
	}
}

// The settings come from the manual. The requests are those of the providers' documentation.
func TestReadySettingsForProviders(t *testing.T) {
	t.Parallel()
	_, manual, _ := strings.Cut(string(sitetest.TreeFile(t, "docs/sending/webhooks.md")), "## Ready settings")
	manual = strings.Split(manual, "```")[1][len("toml"):]
	const secret = "user:password"
	s := startWebhooks(t, sitetest.Embedded, secret, regexp.MustCompile(`(?m)^\[webhooks.*`).ReplaceAllString(manual,
		"$0\nqueue = 'q'\njob = 'job'\nsecret = 'file:secret'")+"\n"+webhook("github", "github", "")+
		"[webhooks.typo]\nqueue = 'q'\njob = 'jbo'\nverify = 'stripe'\nsecret = 'file:secret'")
	const body = `{"id":"chargebee","event_id":"paddle"}`
	now, basic := time.Now(), "Basic "+base64.StdEncoding.EncodeToString([]byte(secret))
	seconds, ms := fmt.Sprint(now.Unix()), fmt.Sprint(now.UnixMilli())
	for name, headers := range map[string]map[string]string{
		"gitlab":    {"X-Gitlab-Token": secret, "Idempotency-Key": "gitlab", "X-Gitlab-Event": "Push Hook"},
		"paddle":    {"Paddle-Signature": "ts=" + seconds + ";h1=" + macOf(secret, seconds+":"+body)},
		"postmark":  {"Authorization": basic, "X-PM-Webhook-Trace-Id": "postmark"},
		"chargebee": {"Authorization": basic},
		"webflow":   {"X-Webflow-Timestamp": ms, "X-Webflow-Signature": macOf(secret, ms+":"+body)},
	} {
		s.call("POST", s.hooks+"/webhooks/"+name, nil, body, 401, "no signature")
		s.call("POST", s.hooks+"/webhooks/"+name, headers, body, 200, strings.TrimPrefix(name, "webflow"))
		s.call("POST", s.hooks+"/webhooks/"+name, headers, body, 200, `"duplicate":true`)
	}
	s.Says("check", 0, "[webhooks.typo] needs jbo.wasm", "[webhooks.github] takes bodies of 25MiB, but the broker takes only 9420800 bytes")
	if setup, err := s.Get("/v1/setup"); err != nil || !strings.Contains(setup, "takes only 9420800 bytes") {
		t.Errorf("the host has found another limit than check: %s, %v", setup, err)
	}
}

// crowd keeps 3,000 connections at an address until the test ends. Half of them send nothing, and the others a body, very slowly.
func crowd(t *testing.T, address string) {
	var all, connected sync.WaitGroup
	t.Cleanup(all.Wait)
	for i := range 3000 {
		connected.Add(1)
		all.Go(func() {
			for done := sync.OnceFunc(connected.Done); t.Context().Err() == nil; done() {
				conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", address)
				if err != nil {
					continue
				}
				done()
				next := strings.Repeat("POST /webhooks/shop HTTP/1.1\r\nHost: a\r\nX-Mac: 00\r\nContent-Length: 9999\r\n\r\n", i%2)
				for err = os.ErrDeadlineExceeded; errors.Is(err, os.ErrDeadlineExceeded) && t.Context().Err() == nil; next = strings.Repeat("x", i%2) {
					if _, err = io.WriteString(conn, next); err == nil && conn.SetReadDeadline(time.Now().Add(900*time.Millisecond)) == nil {
						_, err = conn.Read(make([]byte, 1))
					}
				}
				conn.Close()
			}
		})
	}
	connected.Wait()
}

func TestWebhooksBesideACrowd(t *testing.T) {
	s := startWebhooks(t, "memory = '4GiB'\n"+sitetest.Embedded, "key", webhook("shop", "hmac", "signature = 'X-Mac'"))
	crowd(t, s.hooks)
	began := time.Now()
	s.call("POST", s.hooks+"/webhooks/shop", map[string]string{"X-Mac": macOf("key", "{}")}, "{}", 200, "id")
	t.Logf("the answer took %s", time.Since(began))

	const part = "a part of an upload of two seconds"
	body, upload := io.Pipe()
	go func() {
		for range 4 {
			io.WriteString(upload, part)
			time.Sleep(500 * time.Millisecond)
		}
		upload.Close()
	}()
	req, err := http.NewRequestWithContext(t.Context(), "POST", "http://"+s.hooks+"/webhooks/shop", body)
	check(t, err)
	req.Header.Set("X-Mac", macOf("key", strings.Repeat(part, 4)))
	res, err := http.DefaultClient.Do(req)
	check(t, err)
	if res.Body.Close(); res.StatusCode != http.StatusOK {
		t.Errorf("the upload has got %s", res.Status)
	}
}
