package author

import (
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/cohort"
)

func TestSavedLetterComesBackMasked(t *testing.T) {
	s := sampleSaver{dir: t.TempDir(), name: "a.json", letter: true, masks: masks{redact: []string{"name"}}, members: []cohort.Member{
		{Number: 0, State: "succeeded", Result: `{"api_key": "LEAK-0123456789", "name": "LEAK", "n": 1}`},
		{Number: 1, State: "dead", Error: "the server refused LEAK-0123456789"},
		{Number: 2, State: "succeeded", Binary: []byte{0xff}},
	}}
	const ended = `{"id":"5c1f0e7a9b3d42c8a6e07f19","total":3}`
	r := engine.Record{ID: "7", Queue: "q", Job: "j", Payload: []byte(ended),
		Headers: drivers.Header{"Guesthand-Cohort-End": {ended}, "Authorization": {"Bearer LEAK"}, "Via": {"first", "second"}},
		Calls:   []capability.Call{{Name: "signal_await", Target: "approval", Answer: &capability.Answer{Body: []byte("yes")}}}}
	if err := s.write(r, config.Handler{}); err != nil {
		t.Fatal(err)
	}
	text, _ := os.ReadFile(s.expected())
	all, err := readExpected(s.expected())
	e := all[s.name]
	if err != nil || strings.Contains(string(text), "LEAK") || e.Outcome != "success" || e.ID+e.Queue+e.Job != "7qj" || e.Headers["Via"] != "first" ||
		e.Headers["Guesthand-Cohort-End"] != ended || len(e.members) != 3 || len(e.calls["signal"]) != 1 {
		t.Fatalf("%v\n%s", err, text)
	}
	if m := e.members; !strings.Contains(m[0].Result, `"n": 1`) || !strings.HasPrefix(m[1].Error, "the server refused") || string(m[2].Binary) != "\xff" {
		t.Errorf("the members are %+v", m)
	}
	if !strings.Contains(s.members[0].Result, "LEAK") {
		t.Error("the letter's own members have changed")
	}
}

func TestNewestOfSeveralLetters(t *testing.T) {
	file := filepath.Join(t.TempDir(), "dead.json")
	for text, want := range map[string]string{`{"id": "old", "members": []}` + "\r\n" + `{"id": "new"}` + "\r\n": "new", "": "", `{"id": "old"} x`: ""} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if l, err := readLetter(file); (err != nil) != (want == "") || err == nil && (l.ID != want || l.Members != nil) {
			t.Errorf("%q: %+v, %v", text, l, err)
		}
	}
}

// oneLetter is a host whose queues have one dead letter.
type oneLetter struct {
	*host.Operations
	drivers.DeadLetters
	letter drivers.DeadLetter
}

func (o oneLetter) Dead(context.Context, string) (drivers.DeadLetters, error) { return o, nil }

func (o oneLetter) GetDead(context.Context, string) ([]drivers.DeadLetter, error) {
	return []drivers.DeadLetter{o.letter}, nil
}

func TestDeadSave(t *testing.T) {
	t.Chdir(t.TempDir())
	t.Setenv("SHOP_KEY", "LEAK-of-the-shop")
	if err := os.WriteFile("config.toml", []byte("[brokers.b]\ndriver = 'memory'\n[queues.q]\nbroker = 'b'\nhandler = 'shop'\n"+
		"[handlers.shop]\nsecrets = { A = 'env:SHOP_KEY' }\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	save := func(payload, name string) error {
		letter := drivers.DeadLetter{ID: "7", Queue: "q", Job: "orders.eu", Payload: []byte(payload)}
		g := &cli.Globals{Config: "config.toml", Service: oneLetter{letter: letter}}
		return saveLetter(t.Context(), g, io.Discard, "q", "7", sampleSaver{dir: "payloads", name: name})
	}
	if err := save(api.Redacted, "hidden"); err == nil || !strings.Contains(err.Error(), "may not see payloads") {
		t.Errorf("a payload that the token may not see: %v", err)
	}
	if err := save("use LEAK-of-the-shop", "a"); err != nil {
		t.Fatal(err)
	}
	payload, _ := os.ReadFile("payloads/a")
	all, err := readExpected("payloads/" + ExpectedFile)
	if e := all["a"]; err != nil || string(payload) != "use [secret.A]" || len(all) != 1 || e.Job != "shop" || e.Subject != "orders.eu" {
		t.Errorf("the payload %q with %+v, %v", payload, all, err)
	}
}
