package author

import (
	"bytes"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/egress"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/sandbox/standin"
)

func TestSavedAnswersComeBack(t *testing.T) {
	s := sampleSaver{dir: t.TempDir(), name: "new.txt"}
	const own = "{ \"old.txt\":  {\"result\": {\"a\": 1.50}}"
	if err := os.WriteFile(s.expected(), []byte(own+" }\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	r := engine.Record{Payload: []byte("tea"), Subject: "orders", End: abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Success}}}
	for _, body := range []string{"", "null", `"text"`, "{\n \"a\": \"<b>\", \"n\": 1e999\n}", "[1]\n", "{\r\n}", `{"a": 1, "a": 2}`, "\xff\x00"} {
		r.Calls = append(r.Calls, capability.Call{Name: "GET", Target: "https://shop.test/items?at=1",
			Answer: &capability.Answer{Status: 201, Header: http.Header{"Content-Type": {"text/json"}, "Date": {"today"}}, Body: []byte(body)}})
	}
	failed := capability.Call{Name: "PUT", Target: "https://shop.test",
		Answer: &capability.Answer{Error: "the server has " + egress.ErrTimedOut.Error(), Kind: egress.ErrTimedOut.Error()}}
	r.Calls = append(r.Calls, failed)
	if err := s.write(r, config.Handler{}); err != nil {
		t.Fatal(err)
	}
	text, _ := os.ReadFile(s.expected())
	want, err := readExpected(s.expected())
	if err != nil || !bytes.HasPrefix(text, []byte(own)) || want[s.name].Subject != "orders" {
		t.Fatalf("want the old text and the new entry: %v\n%s", err, text)
	}
	outside := standin.New(ExpectedFile, want[s.name].calls)
	for _, c := range r.Calls {
		got, err := outside.Answer("http", &engine.OutsideCall{Name: c.Name, Target: "http://other.test/items?at=2"})
		if c.Answer.Kind != "" {
			if err == nil || err.Error() != c.Answer.Kind {
				t.Errorf("the error is %v, want %s", err, c.Answer.Kind)
			}
		} else if err != nil || got.Status != 201 || len(got.Header) != 1 || !bytes.Equal(got.Body, c.Answer.Body) {
			t.Errorf("the answer is %d %v %q, %v; want %q without a date", got.Status, got.Header, got.Body, err, c.Answer.Body)
		}
	}
}

func TestSaveReplacesNothing(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{ExpectedFile: `{"listed": {}}`, "file": ""} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, want := range map[string]string{"listed": "has listed already", "file": "exists already", "": "without --save",
		"../up": "a file's name", ".hidden": "a file's name", ExpectedFile: "a file's name"} {
		if err := (sampleSaver{dir: dir, name: name, masks: masks{redact: []string{"iban"}}}).check(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("--save %q: %v, want %q", name, err, want)
		}
	}
}

func TestSavedURLEndsBeforeAMask(t *testing.T) {
	if got := stablePart("https://chat.test/bot[secret.TOKEN]/send"); got != "/bot" {
		t.Errorf("stablePart() = %q, want /bot", got)
	}
}

func TestSecretsOfASavedSample(t *testing.T) {
	dir := t.TempDir()
	s := sampleSaver{dir: filepath.Join(dir, "payloads"), name: "a.json", masks: masks{keep: []string{"api_key"}}}
	r := engine.Record{Payload: []byte(`{"apiKey": "made-up"}`), End: abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Success}},
		Calls: []capability.Call{{Name: "GET", Target: "https://a.test/keys/LEAK/x",
			Answer: &capability.Answer{Status: 200, Body: []byte(`{"secret": "LEAK", "API-KEY": "made-up"}`)}}}}
	if err := s.write(r, config.Handler{}); err != nil {
		t.Fatal(err)
	}
	all, err := readSamples(dir)
	if err != nil {
		t.Fatal(err)
	}
	saved := all[0]
	saved.payload = r.Payload
	if url := saved.want.calls["http"][0].URL; url != "/keys/" {
		t.Errorf("the URL is %q, want /keys/", url)
	}
	if got := saved.checkSecrets(s.expected(), saved.want.Keep); got != nil {
		t.Errorf("with the entry's keep, the sample has the secrets %q", got)
	}
	if got := strings.Join(saved.checkSecrets(s.expected(), nil), " "); got != "API-KEY apiKey" {
		t.Errorf("without keep, the sample has the secrets %q, want API-KEY and apiKey", got)
	}
}
