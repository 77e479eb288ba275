package textsearch_test

import (
	"encoding/json"
	"fmt"
	"html"
	"net/url"
	"os"
	"strings"
	"testing"
	"unicode/utf16"

	"golang.org/x/text/unicode/norm"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/ledger/textsearch"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func finds(query, text string) bool {
	q := textsearch.New(query)
	_, found := q.Find([]byte(text))
	return found && q.MayOccurIn([]byte(text))
}

func TestWhatPeoplePaste(t *testing.T) {
	for _, tt := range []struct {
		query, text string
		want        bool
	}{
		{`"order": 4711`, `{"order":4711}`, true},
		{`"order":4711`, `{ "order" : 4711 }`, true},
		{"\"ids\": [\n  1,\r\n  2\n]", `{"ids":[1,2]}`, true},
		{"\u200b 4712\u00a0\n", `{"order":4712}`, true},
		{"Ann Lee", "Ann\u00a0 Lee", true},
		{"ann+shop@example.org", "/users/ann+shop%40example.org", true},
		{"ΟΔΌΣ", "Οδός", true},
		{"izmir", "İZMİR", true},
		{"İzmir", "i\u0307zmir", true},
		{"DIYARBAKIR", "Diyarbakır", true},
		{"STRASSE", "Straße", true},
		{"Straße", "STRASSE", true},
		{"Café Müller", "Caf&eacute; M&uuml;ller", true},
		{"é", "&eacute;", true},
		{"copy=2 b", "a=1&copy=2+b;", true},
		{"50% off", "50% off", true},
		{"C++", "C++ and C", true},
		{"C++", "only C", false},
		{"47 11", `{"order":4711}`, false},
		{"Resume", "Re\u0301sume\u0301", false},
		{`"order": 471,`, `{"order":4711,"n":471}`, false},
	} {
		if got := finds(tt.query, tt.text); got != tt.want {
			t.Errorf("a search for %q finds %q: %t, want %t", tt.query, tt.text, got, tt.want)
		}
	}
}

func TestEachEncodingOfEachText(t *testing.T) {
	inJSON := func(s string) string {
		text, _ := json.Marshal(s)
		return string(text)
	}
	inASCII := func(escape func(r rune) string) func(string) string {
		return func(s string) (out string) {
			for _, r := range s {
				if r < 128 {
					out += string(r)
				} else {
					out += escape(r)
				}
			}
			return out
		}
	}
	asPython := inASCII(func(r rune) (out string) {
		for _, unit := range utf16.AppendRune(nil, r) {
			out += fmt.Sprintf(`\u%04X`, unit)
		}
		return out
	})
	encodings := map[string][]func(string) string{
		"plain":          nil,
		"upper case":     {strings.ToUpper},
		"macOS":          {norm.NFD.String},
		"JSON":           {inJSON, asPython},
		"JSON in JSON":   {norm.NFD.String, inJSON, asPython, inJSON},
		"form":           {url.QueryEscape},
		"path":           {norm.NFD.String, url.PathEscape},
		"JSON in a form": {inJSON, asPython, url.QueryEscape},
		"URL in JSON":    {url.QueryEscape, inJSON},
		"URL in a URL":   {url.QueryEscape, url.QueryEscape},
		"XML":            {html.EscapeString, inASCII(func(r rune) string { return fmt.Sprintf("&#%d;", r) })},
	}
	for _, query := range []string{"ann@example.org", "Fish & Chips", "Résumé.pdf", "é", "Οδός", "İzmir", "Иван", "北京", "한글", "がっこう", "😀",
		"a+b c", "O'Neil <x>", "12:30, 13:00", "Maße"} {
		for name, steps := range encodings {
			text := "before " + query + " after"
			for _, step := range steps {
				text = step(text)
			}
			if !finds(query, text) {
				t.Errorf("a search for %q misses %s: %s", query, name, text)
			}
		}
	}
}

func TestSieveExcludesOtherTexts(t *testing.T) {
	const text = `{"order":4711,"city":"Köln","link":"https://example.org/?a=1&b=2"}`
	for _, query := range []string{`"order": 4712`, "order invoice", "order city", "example link", "北京", "ü", "izmir"} {
		if textsearch.New(query).MayOccurIn([]byte(text)) {
			t.Errorf("MayOccurIn() = true for %q", query)
		}
	}
}

func TestExcerptIsFromTheText(t *testing.T) {
	text := strings.Repeat("İ,  ", 50) + "The\nPlace" + strings.Repeat("z", 50)
	want := "..." + strings.Repeat("İ, ", 8) + "The Place" + strings.Repeat("z", 40) + "..."
	if got, _ := textsearch.New("the place").Find([]byte(text)); !strings.HasSuffix(got, want[3:]) || len(got) > len(want)+4 {
		t.Errorf("Find() = %q, want about %q", got, want)
	}
}

// The sieve must not lose what the comparison finds.
func FuzzSieve(f *testing.F) {
	f.Add("\x8d", "")
	f.Add("\u2126 \ufa10", "")
	f.Add("ss s x", "ß s x")
	f.Add("12:30 13", `12%3A30+13`)
	f.Add(`"a": [1, "b"]`, `{\"a\":[1,\"b\"]}`)
	f.Fuzz(func(t *testing.T, query, around string) {
		for _, text := range []string{around + " " + query + " ", url.QueryEscape(query), strings.ToUpper(query), norm.NFD.String(query)} {
			if _, found := textsearch.New(query).Find([]byte(text)); found && !finds(query, text) {
				t.Errorf("the sieve for %+q excludes %+q", query, text)
			}
		}
	})
}
