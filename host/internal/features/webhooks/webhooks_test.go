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
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/config"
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
	const paddle, byHeader = own + "form = 'ts={time};h1={signature}'\nsigned = '{time}:{body}'", own + "time = 'X-At'\nsigned = '{body}{time}'"
	const inHeader, basic = "verify = 'token'\nsignature = 'X-Token'", "verify = 'token'"
	const rfc = "1970-01-01T00:16:40Z"
	for name, c := range map[string]struct {
		lines   string
		headers []string
		want    *refusal
	}{
		"stripe during a change":    {"verify = 'stripe'", []string{"Stripe-Signature", "t=1000,v1=00,v1=" + inHex("1000.body") + ",v0=00"}, nil},
		"stripe's test scheme":      {"verify = 'stripe'", []string{"Stripe-Signature", "t=1000,v0=" + inHex("1000.body")}, unsigned},
		"stripe with a new time":    {"verify = 'stripe'", []string{"Stripe-Signature", "t=1000,t=1,v1=" + inHex("1.body")}, wrongSignature},
		"stripe without a time":     {"verify = 'stripe'", []string{"Stripe-Signature", "v1=" + inHex(".body")}, expired},
		"a time in the future":      {"verify = 'stripe'", []string{"Stripe-Signature", "t=1301,v1=" + inHex("1301.body")}, early},
		"a time just in bounds":     {"verify = 'stripe'", []string{"Stripe-Signature", "t=700,v1=" + inHex("700.body")}, nil},
		"github":                    {"verify = 'github'", []string{"X-Hub-Signature-256", "sha256=" + inHex("body")}, nil},
		"half a signature":          {"verify = 'github'", []string{"X-Hub-Signature-256", "sha256=" + inHex("body")[:32]}, wrongSignature},
		"the missing old secret":    {own, []string{"X-Mac", hex.EncodeToString(sum("sha256", "", "body"))}, wrongSignature},
		"shopify":                   {"verify = 'shopify'", []string{"X-Shopify-Hmac-Sha256", in64("sha256", "body")}, nil},
		"hexadecimal in capitals":   {own, []string{"X-Mac", "sha256=" + strings.ToUpper(inHex("body"))}, nil},
		"another hash":              {own + "hash = 'sha512'", []string{"X-Mac", in64("sha512", "body")}, nil},
		"no header":                 {own, nil, unsigned},
		"shopify's events":          {"verify = 'shopify'", []string{"Shopify-Hmac-Sha256", in64("sha256", "body")}, nil},
		"Base64 for addresses":      {own, []string{"X-Mac", base64.RawURLEncoding.EncodeToString(sum("sha256", "key", "body"))}, nil},
		"a prefix":                  {own + "form = 'v1={signature}'", []string{"X-Mac", "v1=" + inHex("body")}, nil},
		"another prefix":            {own + "form = 'v1={signature}'", []string{"X-Mac", "xv1=" + inHex("body")}, unsigned},
		"a word before it":          {own + "form = 'HMAC {signature}'", []string{"X-Mac", "HMAC " + in64("sha256", "body")}, nil},
		"a form during a change":    {paddle, []string{"X-Mac", "h1=00; h2=x; ts=1000; h1=" + inHex("1000:body")}, nil},
		"a form with an old time":   {paddle, []string{"X-Mac", "ts=1;h1=" + inHex("1:body")}, expired},
		"a form with a new time":    {paddle, []string{"X-Mac", "ts=1000;ts=1;h1=" + inHex("1:body")}, wrongSignature},
		"a form without a time":     {paddle, []string{"X-Mac", "h1=" + inHex(":body")}, expired},
		"a form of one field":       {own + "form = '{time}.{signature}'\nsigned = '{time}.{body}'", []string{"X-Mac", "1000." + inHex("1000.body")}, nil},
		"a time in a header":        {byHeader, []string{"X-At", rfc, "X-Mac", inHex("body" + rfc)}, nil},
		"another time in a header":  {byHeader, []string{"X-At", "1000", "X-Mac", inHex("body1")}, wrongSignature},
		"a token":                   {inHeader, []string{"X-Token", "key"}, nil},
		"a part of a token":         {inHeader, []string{"X-Token", "ke"}, wrongSignature},
		"an empty token":            {inHeader, []string{"X-Token", " "}, unsigned},
		"a token in another header": {inHeader, []string{"Authorization", "key"}, unsigned},
		"a bearer's token":          {basic, []string{"Authorization", "Bearer key"}, nil},
		"an empty password":         {basic, []string{"Authorization", "Basic Og=="}, wrongSignature},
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
		p := mustParse(t, c.lines, secret).newProof(header)
		p.add([]byte("bo"))
		p.add([]byte("dy"))
		if got := p.verdict(time.Unix(1000, 0)); got != c.want {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestFormsOfStandardSecrets(t *testing.T) {
	for secret, keys := range map[string][]string{
		"whsec_a2V5": {"key", "whsec_a2V5"}, "v1,whsec_a2V5": {"key"}, "a2V5": {"key"},
		"whsec_not-Base64": {"whsec_not-Base64"}, "polar_whs_abc": {"polar_whs_abc"},
	} {
		for _, key := range append(keys, "") {
			header := http.Header{"Webhook-Id": {"a"}, "Webhook-Timestamp": {"1000"},
				"Webhook-Signature": {"v1," + base64.StdEncoding.EncodeToString(sum("sha256", key, "a.1000."))}}
			if got := mustParse(t, "verify = 'standard'", secret).newProof(header).verdict(time.Unix(1000, 0)); (got == nil) != (key != "") {
				t.Errorf("the secret %q and the key %q give the refusal %v", secret, key, got)
			}
		}
	}
}

func TestRecentKeepsTheLatestMarks(t *testing.T) {
	var r recent[bool]
	const last = 3 * minRecent
	for m := range mark(last + 1) {
		r.set(m, true)
	}
	for m, want := range map[mark]bool{last: true, last - minRecent: true, last - 2*minRecent: false} {
		if got, _ := r.get(m); got != want {
			t.Errorf("get(%d) = %t, want %t", m, got, want)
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
	if odd := event(strings.Repeat("é ", 300), ""); len(odd.ID) != 32 || odd.ID != event(strings.Repeat("é ", 300), "").ID || odd.Key == "" || len(odd.Key) > drivers.MaxName {
		t.Errorf("an odd id gives %+v", odd)
	}
	if event("", "paid").Key != "" || mustParse(t, "verify = 'stripe'\nid = 'none'", "key").message(nil, []byte(`{"id":"1"}`)).Key != "" {
		t.Error("a request without an id has a key")
	}
}

func TestWrongSettings(t *testing.T) {
	const own = "verify = 'hmac'\nsignature = 'X-Mac'\n"
	for lines, want := range map[string]string{
		"":                                       "has no verify",
		"verify = 'strip'":                       `did you mean "stripe"`,
		"verify = 'standard'":                    `"whsec_" followed by Base64`,
		"verify = 'hmac'":                        "which header has the signature",
		"verify = 'github'\nhash = 'sha1'":       `only for verify = "hmac"`,
		"verify = 'token'\nform = '{signature}'": `only for verify = "hmac"`,
		"verify = 'token'\nheaders = ['authorization']":                              "has the secret",
		"verify = 'token'\nsignature = 'X-T'\nid = 'header:x-t'":                     "has the secret",
		"customer = 'header:Authorization'\nverify = 'token'":                        "has the secret",
		"verify = 'stripe'\ncustomer = 'json:/c'":                                    "needs a header for the customer",
		own + "signed = '{time}'":                                                    "must have {body} once",
		own + "signed = '{body}{id}'":                                                "no other braces",
		own + "form = 't={time}'":                                                    "must have {signature} once",
		own + "form = 't={time},{signature}'":                                        "how the time is signed",
		own + "time = 'X-At'":                                                        "how the time is signed",
		own + "signed = '{time}.{body}'":                                             "where the signed time is",
		own + "signed = '{time}.{body}'\nform = '{time},{signature}'\ntime = 'X-At'": "remove one of them",
		"verify = 'github'\nheaders = ['guesthand-reply-to']":                        "is not a provider's header",
	} {
		if _, err := parse(lines, "whpk_sesame"); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "sesame") {
			t.Errorf("%q: %v; want %q, and not the secret", lines, err, want)
		}
	}
}
