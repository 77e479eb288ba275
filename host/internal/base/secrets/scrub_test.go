package secrets_test

import (
	"encoding/base64"
	"encoding/hex"
	"net/url"
	"strconv"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/secrets"
)

func TestScrubberFindsEverySpelling(t *testing.T) {
	for _, secret := range []string{"s3cret", `a "b"/c+d&ü🙂\e%41 z`, "xoxb-0123456789-abcdefghijklmnopqrstuvwxyz???>>>"} {
		s := secrets.NewScrubber(map[string]string{"KEY": secret, "SHORT": "on"})
		inJSON := secrets.InJSON(secret, true)
		for _, text := range []string{
			secret, url.QueryEscape(secret), url.PathEscape(secret), strings.ToLower(url.QueryEscape(secret)),
			url.QueryEscape(url.QueryEscape(secret)), inJSON, secrets.InJSON(inJSON, false), url.PathEscape(inJSON),
			strings.NewReplacer("/", `\/`, "ü", `\u00fc`, "🙂", `\ud83d\ude42`).Replace(inJSON), hex.EncodeToString([]byte(secret)),
		} {
			if got, want := s.String("on 100% \\ <"+text+"> on"), "on 100% \\ <[secret.KEY]> on"; got != want {
				t.Errorf("%s: got %s", text, got)
			}
		}
		for _, user := range []string{"", ":", "a:"} {
			for _, alphabet := range []*base64.Encoding{base64.StdEncoding, base64.RawURLEncoding} {
				text := url.QueryEscape(alphabet.EncodeToString([]byte(user + secret + "!")))
				before, after, ok := strings.Cut(s.String(text), "[secret.KEY]")
				if rest := strings.ReplaceAll(before+after, "%3D", ""); !ok || len(rest) > 8 {
					t.Errorf("%s: got %s", text, s.String(text))
				}
			}
		}
	}
}

func TestScrubberFindsParts(t *testing.T) {
	const line = "MIIEvQIBADANBgkqhkiG9w0BAQEFAASCBKcwggSjAgEAAoIBAQC7"
	s := secrets.NewScrubber(map[string]string{"PEM": "-----BEGIN\n" + line + "\n-----END", "DB": "mysql://u:hunter22@h/d"},
		map[string]string{"Authorization": "Bearer t0ken-1"})
	for text, want := range map[string]string{
		"line 2: " + line:            "line 2: [secret.PEM]",
		line[7:23] + "...":           "[secret.PEM]...",
		"hunter22 or t0ken-1t0ken-1": "[secret.DB] or [secret.Authorization][secret.Authorization]",
		"Bearer of mysql://":         "Bearer of mysql://",
	} {
		if got := s.String(text); got != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestHeadLeavesNoPartOfASecret(t *testing.T) {
	s := secrets.NewScrubber(map[string]string{"K": "0123456789abcdefghijklmnopqrstuvwxyz"})
	text := []byte(strings.Repeat("0123456789abcdefghijklmnopqrstuvwxyz ", 100))
	for limit := range 500 {
		if got := string(s.Head(text, limit)); strings.ContainsAny(got, "0123456789") {
			t.Fatalf("limit %d: %s", limit, got)
		}
	}
}

func FuzzScrubber(f *testing.F) {
	f.Add("aaaaaaaaaaaaaaaaaaaaaaaa", `aaaaa\u00`, "%4")
	f.Add("üüüü\\", `\ud83d`, `\u00fc`)
	f.Fuzz(func(t *testing.T, secret, before, after string) {
		if len(secret) < 6 || strings.ContainsAny(secret, "[]") || strings.Contains("secret.K", secret) {
			t.Skip("the secret is too short to be hidden, or looks like its own mark")
		}
		if got := secrets.NewScrubber(map[string]string{"K": secret}).String(before + secret + after); strings.Contains(got, secret) {
			t.Errorf("%s stays in %s", strconv.Quote(secret), strconv.Quote(got))
		}
	})
}

func TestWholeFindsASecretWithinAFragment(t *testing.T) {
	s := secrets.NewScrubber(map[string]string{"DB": "mysql://u:hunter22@db.example.com:3306/shop"})
	const want = "mysql://u:[secret.DB]@db.example.com:3306/test"
	if got := s.Whole([]byte("mysql://u:hunter22@db.example.com:3306/test")); string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
