package fields_test

import (
	"bytes"
	"compress/flate"
	"compress/gzip"
	"compress/zlib"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"github.com/guesthand/guesthand/host/internal/base/fields"
)

func masked(text string, keep ...string) (string, []string) {
	f := fields.NewFinder(keep)
	return string(fields.Apply([]byte(text), f.Edits("body", []byte(text)))), f.Found()
}

func TestFinderKnowsNamesInAnySpelling(t *testing.T) {
	const secrets = `SecretString SecretBinary client_token accessToken apiKey APIKey APIKEY x-api-key private_key privateKeyData secret
		DB_PASSWORD db.password passwordHash SecretAccessKey SECRETACCESSKEY SessionToken X-Amz-Security-Token X-Vault-Token refresh-token
		page_access_token previous_refresh_token secret_key_base API_KEY_LIVE password2 passphrase secret_id Authorization Set-Cookie
		SharedAccessKey connectionString Plaintext KeyMaterial pwd jwt dbpass DBPWD secretb64`
	const others = `token_type tokenType NextToken nextPageToken next_page_token ContinuationToken NextContinuationToken cursor next_cursor
		x-ms-continuation-token nextForwardToken syncToken $skiptoken PaginationToken idempotency_token idempotency_key key public_key sortKey
		author secretary tokenizer passenger SecretName secret_arn token_endpoint token_expires_at AccessKeyId x-ratelimit-reset-tokens
		Access-Control-Allow-Credentials password_policy nextRecordsToken moreToken`
	for _, format := range []string{`{"a":[{"%s":"%s"}]}`, `{"a":"{\"%s\": \"%s\"}"}`, "a=1&%s=%s&b=2", "<a><%[1]s>%[2]s</%[1]s></a>", "%s: %s\nb: 2"} {
		for name := range strings.FieldsSeq(secrets) {
			got, found := masked(fmt.Sprintf(format, name, "LEAK"))
			if want := fmt.Sprintf(format, name, "redacted"); got != want || !slices.Equal(found, []string{name}) {
				t.Errorf("got %s and the names %q, want %s", got, found, want)
			}
		}
		for name := range strings.FieldsSeq(others) {
			want := fmt.Sprintf(format, name, "plain")
			if got, found := masked(want); got != want || found != nil {
				t.Errorf("got %s and the names %q, want %s", got, found, want)
			}
		}
	}
}

const pem = "-----BEGIN RSA PRIVATE KEY-----\nTEVBSw+/\nAAAA\n-----END RSA PRIVATE KEY-----"

// In each text, «…» stands around what must be masked.
var finderTexts = []string{
	`{"max_tokens":100,"usage":{"input_tokens":7,"total_tokens":"12"},"secret":true,"token":null,"api_key":"","pin":«1234»}`,
	`max_tokens=100&cost_per_token=0.5&password=«123456»`,
	`{"SecretString":"{\"user\":\"«bob»\",\"port\":5432,\"hook_url\":\"«https://a.test/b»\",\"n\":\"«12»\"}","Name":"db"}`,
	`{"Credentials":{"AccessKeyId":"ASIA1","Other":"«x»","Expiration":"2027-01-01T00:00:00Z","until":"2027-01-01"}}`,
	`{"api_keys":["«a»","«b»"],"password":{"S":"«c»"},"auth":{"policies":["default"],"client_token":"«d»"}}`,
	`[{"value":"«a»","name":"DB_PASSWORD"},{"name":"COLOUR","value":"red"},{"Type":"SecureString","Value":"«b»"}]`,
	`{"name":"projects/1/secrets/a","payload":{"data":"«YQ==»"}}`,
	`{"lease_duration":0,"data":{"data":{"a":"«b»"}}}`,
	`stripe_key=«a1b2c3d4e5f6a7b8c9d0»&project_key=SHOP&idempotency_key=a1b2c3d4e5f6a7b8c9d0&token=«1-2.3»`,
	`{"keys":[{"keyName":"key1","value":"«a»"}],"key2":"«0123456789abcdef0123456789abcdef»","last_key":"a1b2c3d4e5f6a7b8c9d0"}`,
	`[{"Key":"photos/2027/0123456789abcdef0123456789abcdef.jpg"},{"key":"0e9f6c1a-5b7d-4c3e-9a1b-2c3d4e5f6a7b"}]`,
	`{"object":"admin_api_key","value":"«a»","k":"«hf_0123456789abcdef0123456789abcdef»","git":"https://«0123456789abcdef0123»@a.test"}`,
	`{"hook":"https://hooks.slack.com/services/«T0000/B0000/XXXXXXXX»"}`,
	`{"logprobs":[{"token":"Hi","logprob":-1}],"token":{"text":"Hi","logprob":-1}}`,
	`{"kty":"RSA","n":"public","d":"«private»"}`,
	`{"pagination":{"token":"a"},"next_token":"eyJhbGciOiJI.eyJhbGciOiJI.a","id":"«eyJhbGciOiJI.eyJhbGciOiJI.a»"}`,
	`cursor=eyJhbGciOiJI.eyJhbGciOiJI.a&url=https://bob:«pw»@db/a&k=«ghp_0123456789abcdef»`,
	`{"next":"https://a.test/?pageToken=a\u0026access_token=«b»\u0026n=1","h":["Bearer «0123456789abcdef»"]}`,
	`<R xmlns="a"><Credentials><AccessKeyId>A</AccessKeyId><s:SessionToken>«b/c=»</s:SessionToken><X a="1">«d»</X></Credentials><N>e</N></R>`,
	`<Body>{&quot;apiKey&quot;:&quot;«a»&quot;}</Body><Name>password</Name><Value>«b»</Value><Name>n</Name><Value>c</Value>`,
	`user%5Bpassword%5D=«a%26b»&json=%7B%22apiKey%22%3A%22«c»%22%7D&secret=%7B%22a%22%3A%22«d»%22%7D`,
	"data: {\"apiKey\":\"«a»\",\"tokens\":5,\"first_token\":2}\n\ndata: {\"secret\":{\"a\":\"«b»\"}}\n",
	"id,apiKey,n\n1,«a»,2\n2,\"«b\"\"c»\",3\n",
	"password: |\n  «a»\nn: 1\n",
	"--b\r\nContent-Disposition: form-data; name=\"apiKey\"\r\n\r\n«a»\r\n--b--\r\n",
	"«" + pem + "»\n-----BEGIN PUBLIC KEY-----\nAAAA\n-----END PUBLIC KEY-----",
	"private_key: «" + pem + "»\nn: 1",
	`{"blob":"«` + strings.ReplaceAll(pem, "\n", `\n`) + `»\n","cursor":"«` + strings.ReplaceAll(pem, "\n", `\n`) + `»"}`,
	"«\x81\xa6apiKey\xa4LEAK»", "\x81\xa4name\xa3Ada", "x^ is no zlib",
}

func bothSides(marked string) (text, want string) {
	for part := range strings.SplitSeq(marked, "»") {
		before, secret, found := strings.Cut(part, "«")
		text, want = text+before+secret, want+before
		switch {
		case !found:
		case strings.Trim(secret, "0123456789") == "":
			want += "0"
		default:
			want += fields.Redacted
		}
	}
	return text, want
}

func TestFinderInEveryFormat(t *testing.T) {
	for _, marked := range finderTexts {
		text, want := bothSides(marked)
		if got, _ := masked(text); got != want {
			t.Errorf("%q\n got  %q\n want %q", text, got, want)
		}
		if _, found := masked(want); found != nil {
			t.Errorf("the masked text %q has the secrets %q", want, found)
		}
	}
}

func TestFinderInBase64(t *testing.T) {
	der, err := x509.MarshalPKCS8PrivateKey(ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize)))
	if err != nil {
		t.Fatal(err)
	}
	_, zipped, _ := fields.Unpack(packed(t, "gzip", ""), "")
	for _, c := range [][3]string{
		{"data", pem, "redacted"}, {"data", string(der), "redacted"}, {"SecretBinary", `{"a":"b"}`, `{"a":"redacted"}`},
		{"data", string(zipped.Pack([]byte("apiKey=a"))), string(zipped.Pack([]byte("apiKey=redacted")))},
	} {
		field := func(value string) string {
			return fmt.Sprintf(`{%q:%q}`, c[0], base64.StdEncoding.EncodeToString([]byte(value)))
		}
		if got, _ := masked(field(c[1])); got != field(c[2]) {
			t.Errorf("%q in %s: got %s, want %s", c[1], c[0], got, field(c[2]))
		}
	}
}

func TestFinderKeepsNamedFields(t *testing.T) {
	text, want := bothSides(`{"apiKey":"a","secret":{"host":"b","x":"«c»"},"tls":{"password":"d"},"xml":"<Pem>` +
		strings.ReplaceAll(pem, "\n", "") + `</Pem>"}`)
	if got, found := masked(text, "API_KEY", "host", "tls", "pem"); got != want || !slices.Equal(found, []string{"secret"}) {
		t.Errorf("got %s and the names %q, want %s", got, found, want)
	}
}

func packed(t *testing.T, kind, text string) []byte {
	var b bytes.Buffer
	var w io.WriteCloser
	var err error
	switch kind {
	case "gzip":
		w = gzip.NewWriter(&b)
	case "zlib":
		w = zlib.NewWriter(&b)
	case "deflate":
		w, err = flate.NewWriter(&b, flate.BestSpeed)
	case "zstd":
		w, err = zstd.NewWriter(&b)
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(w, text); errors.Join(err, w.Close()) != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestUnpack(t *testing.T) {
	for _, kind := range []string{"gzip", "zlib", "deflate", "zstd"} {
		plain, p, ok := fields.Unpack(packed(t, kind, "tea"), kind)
		again, same, _ := fields.Unpack(p.Pack([]byte("cake")), kind)
		if !ok || p == nil || same != p || string(plain) != "tea" || string(again) != "cake" {
			t.Errorf("%s: got %q, and %q after Pack; want tea and cake", kind, plain, again)
		}
		if _, _, ok := fields.Unpack(packed(t, kind, strings.Repeat("a", 8<<20+1)), kind); ok {
			t.Errorf("%s: Unpack accepts over 8 MiB", kind)
		}
	}
}

// A handler can still read masked JSON.
func FuzzFinder(f *testing.F) {
	for _, marked := range finderTexts {
		text, _ := bothSides(marked)
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		isObject := strings.HasPrefix(text, "{") && json.Valid([]byte(text))
		if got, _ := masked(text); isObject && !json.Valid([]byte(got)) {
			t.Errorf("%q became %q", text, got)
		}
	})
}
