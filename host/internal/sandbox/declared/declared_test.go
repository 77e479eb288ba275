package declared

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/BurntSushi/toml"
)

func unchanged(text string) string { return text }

func TestASetKeepsEachDeclarationOnce(t *testing.T) {
	var s Set
	for _, text := range []string{
		`{"kind": "serves", "queue": "b"}`, `{"kind": "serves", "queue": "a"}`, `{"kind": "serves", "queue": "a"}`, `{"kind": "job", "job": "j"}`,
		`{"kind": "periodic", "name": "p", "payload": "old"}`, `{"kind": "periodic", "name": "p", "payload": "new"}`,
	} {
		if err := s.Add([]byte(text), strings.ToUpper); err != nil {
			t.Fatalf("Add(%s) = %v", text, err)
		}
	}
	want := Program{{Kind: Job, Job: "j"}, {Kind: Periodic, Name: "p", Payload: "NEW"}, {Kind: Serves, Queue: "a"}, {Kind: Serves, Queue: "b"}}
	if got := s.List(); !slices.Equal(got, want) || !slices.Equal(got.Of(Serves), want[2:]) {
		t.Errorf("List() = %v, want %v", got, want)
	}
}

func TestBadDeclarationsAreRefused(t *testing.T) {
	var s Set
	for _, text := range []string{"", "[]", `{"kind": "other", "name": "n"}`, `{"kind": "sends"}`, `{"kind": "job"}`, `{"kind": "periodic"}`,
		`{"kind": "periodic", "name": "p", "note": "a\n[admin]"}`, `{"kind": "job", "job": "` + strings.Repeat("j", MaxSize) + `"}`} {
		if s.Add([]byte(text), unchanged) == nil {
			t.Errorf("Add(%.80s) = nil, want an error", text)
		}
	}
	for i := range maxCount + 2 {
		err := s.Add(fmt.Appendf(nil, `{"kind": "job", "job": "%d"}`, i%(maxCount+1)), unchanged)
		if (err != nil) != (i == maxCount) {
			t.Fatalf("Add() of declaration %d = %v, want an error only for the first one over the bound", i, err)
		}
	}
}

func TestTheSizeOfAllDeclarationsIsBounded(t *testing.T) {
	var s Set
	const size = 8 << 10
	for i := range maxTotal/size + 1 {
		for range 2 { // a repeat takes no more room
			err := s.Add(fmt.Appendf(nil, `{"kind": "job", "job": "%0*d"}`, size, i), unchanged)
			if (err != nil) != (i == maxTotal/size) {
				t.Fatalf("Add() of declaration %d = %v, want an error only for the one over the bound", i, err)
			}
		}
	}
}

func TestSchedule(t *testing.T) {
	const place = `|queue = "q"|job = "j"`
	for want, d := range map[string]Declaration{
		`every = "1m30s"` + place:                                   {Every: 90, Timezone: "Europe/Paris"},
		`cron = "0 6 * * 1"` + place + `|timezone = "Asia/Tokyo"`:   {Cron: "0 6 * * 1", Timezone: "Asia/Tokyo"},
		`cron = "5 * * * *"` + place + `|payload = "{}"|# no limit`: {Cron: "0 5 * * * *", Timezone: "UTC", Payload: "{}", Note: "no limit"},
		`# cron = "" # the program does not tell` + place:           {},

		`# every = "" # a schedule cannot have the seconds of "*/5 * * * * *"` + place: {Cron: "*/5 * * * * *"},
	} {
		d.Queue = "q"
		d.Job = "j"
		if got := strings.Join(d.Schedule(), "|"); got != want {
			t.Errorf("Schedule() of %+v = %s, want %s", d, got, want)
		}
	}
	for name, want := range map[string]string{"Clean up: daily!": "clean-up-daily", "日次": "periodic", "x-" + strings.Repeat("a", 47): strings.Repeat("a", 47)} {
		if got := (Declaration{Name: name}).ScheduleName(); got != want {
			t.Errorf("ScheduleName() of %q = %q, want %q", name, got, want)
		}
	}
}

func TestQuotedTextsStayTexts(t *testing.T) {
	texts := []string{"a\"\n[admin]\\", "\x00\x7f\u2028ü😀"}
	var read struct{ V []string }
	if _, err := toml.Decode("V = "+QuoteAll(texts), &read); err != nil || !slices.Equal(read.V, texts) {
		t.Errorf("TOML reads %s as %q, %v; want %q", QuoteAll(texts), read.V, err, texts)
	}
}
