package webhooks

import (
	"crypto/hmac"
	"encoding/base64"
	"encoding/hex"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func parse(lines, secret string) (*config.Config, error) {
	text := "[brokers.b]\ndriver = 'memory'\n[queues.q]\nbroker = 'b'\n[webhooks.w]\nqueue = 'q'\njob = 'j'\nsecret = 'env:S'\n" + lines
	return config.Parse("config.toml", []byte(text), func(string) (string, bool) { return secret, true }, []*drivers.Kind{&memdriver.Kind}, settings)
}

func mustParse(t *testing.T, lines, secret string) *hook {
	c, err := parse(lines, secret)
	if err != nil {
		t.Fatal(err)
	}
	if !config.FeatureSendsTo(c, "j") || config.FeatureSendsTo(c, "other") {
		t.Error("the job of a webhook is not the only one that customers cannot take")
	}
	return hooksOf(c)["w"]
}

func sum(hash, key, text string) []byte {
	mac := hmac.New(hashes[hash], []byte(key))
	mac.Write([]byte(text))
	return mac.Sum(nil)
}

func TestVerify(t *testing.T) {
	inHex := func(text string) string { return hex.EncodeToString(sum("sha256", "key", text)) }
	in64 := func(hash, text string) string { return base64.StdEncoding.EncodeToString(sum(hash, "key", text)) }
	const own = "verify = 'hmac'\nsignature = 'X-Mac'\n"
	for name, c := range map[string]struct {
		lines   string
		headers []string
		want    *refusal
	}{
		"stripe during a change":  {"verify = 'stripe'", []string{"Stripe-Signature", "t=1000,v1=00,v1=" + inHex("1000.body") + ",v0=00"}, nil},
		"stripe's test scheme":    {"verify = 'stripe'", []string{"Stripe-Signature", "t=1000,v0=" + inHex("1000.body")}, unsigned},
		"stripe with a new time":  {"verify = 'stripe'", []string{"Stripe-Signature", "t=1000,t=1,v1=" + inHex("1.body")}, wrongSignature},
		"stripe without a time":   {"verify = 'stripe'", []string{"Stripe-Signature", "v1=" + inHex(".body")}, expired},
		"a time in the future":    {"verify = 'stripe'", []string{"Stripe-Signature", "t=1301,v1=" + inHex("1301.body")}, expired},
		"a time just in bounds":   {"verify = 'stripe'", []string{"Stripe-Signature", "t=700,v1=" + inHex("700.body")}, nil},
		"github":                  {"verify = 'github'", []string{"X-Hub-Signature-256", "sha256=" + inHex("body")}, nil},
		"half a signature":        {"verify = 'github'", []string{"X-Hub-Signature-256", "sha256=" + inHex("body")[:32]}, wrongSignature},
		"the missing old secret":  {own, []string{"X-Mac", hex.EncodeToString(sum("sha256", "", "body"))}, wrongSignature},
		"shopify":                 {"verify = 'shopify'", []string{"X-Shopify-Hmac-Sha256", in64("sha256", "body")}, nil},
		"hexadecimal in capitals": {own, []string{"X-Mac", "sha256=" + strings.ToUpper(inHex("body"))}, nil},
		"another hash":            {own + "hash = 'sha512'", []string{"X-Mac", in64("sha512", "body")}, nil},
		"no header":               {own, nil, unsigned},
		"standard": {"verify = 'standard'", []string{"Webhook-Id", "a", "Webhook-Timestamp", "1000",
			"Webhook-Signature", "v1a,AAAA v1," + in64("sha256", "a.1000.body")}, nil},
		"an id beside Svix's": {"verify = 'standard'", []string{"Webhook-Id", "b", "Svix-Id", "a", "Svix-Timestamp", "1000",
			"Svix-Signature", "v1," + in64("sha256", "a.1000.body")}, unsigned},
	} {
		header, secret := http.Header{}, "key"
		for i := 0; i < len(c.headers); i += 2 {
			header.Set(c.headers[i], c.headers[i+1])
		}
		if strings.Contains(c.lines, standard) {
			secret = "whsec_" + base64.StdEncoding.EncodeToString([]byte(secret))
		}
		if got := mustParse(t, c.lines, secret).verify(header, []byte("body"), time.Unix(1000, 0)); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestKeysOfEvents(t *testing.T) {
	shopify := mustParse(t, "verify = 'shopify'", "key")
	event := func(id, topic string) drivers.Message {
		return shopify.message(drivers.Header{"X-Shopify-Event-Id": {id}, shopifyTopic: {topic}}, nil)
	}
	if a := event("1", "paid"); a.ID != "1" || a.Key != event("1", "paid").Key || a.Key == event("1", "create").Key || a.Key == event("2", "paid").Key {
		t.Errorf("only the same id and topic may have the key of %+v", a)
	}
	delivery := func(id, body string) drivers.Message {
		return shopify.message(drivers.Header{shopifyEvent: {"1"}, "X-Shopify-Webhook-Id": {id}}, []byte(body))
	}
	if a := delivery("a", "x"); a.ID != "a" || a.Key != delivery("b", "x").Key || a.Key == delivery("b", "y").Key {
		t.Errorf("only a delivery with the same body may have the key of %+v", a)
	}
	command := func(at string) string {
		return mustParse(t, "verify = 'slack'", "key").message(drivers.Header{"X-Slack-Request-Timestamp": {at}}, []byte("text=go")).Key
	}
	if key := command("1"); key != command("1") || key == command("2") {
		t.Errorf("only the same request may have the key %q", key)
	}
	if odd := event(strings.Repeat("é ", 300), ""); odd.ID != "" || odd.Key == "" || len(odd.Key) > drivers.MaxName {
		t.Errorf("an odd id gives %+v", odd)
	}
	if event("", "paid").Key != "" || mustParse(t, "verify = 'stripe'\nid = 'none'", "key").message(nil, []byte(`{"id":"1"}`)).Key != "" {
		t.Error("a request without an id has a key")
	}
}

func TestWrongSettings(t *testing.T) {
	for lines, want := range map[string]string{
		"":                                 "has no verify",
		"verify = 'strip'":                 `did you mean "stripe"`,
		"verify = 'standard'":              `"whsec_" followed by Base64`,
		"verify = 'hmac'":                  "which header has the signature",
		"verify = 'github'\nhash = 'sha1'": `only for verify = "hmac"`,
		"verify = 'github'\nheaders = ['guesthand-reply-to']": "is not a provider's header",
	} {
		if _, err := parse(lines, "whpk_sesame"); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "sesame") {
			t.Errorf("%q: %v; want %q, and not the secret", lines, err, want)
		}
	}
}
