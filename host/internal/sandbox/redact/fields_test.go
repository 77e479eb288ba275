package redact

import (
	"bytes"
	"compress/gzip"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestFieldsInEveryFormat(t *testing.T) {
	var packed bytes.Buffer
	z := gzip.NewWriter(&packed)
	if _, err := z.Write(bytes.Repeat([]byte(`{"card":"4111"}`), 9)); errors.Join(err, z.Close()) != nil {
		t.Fatal(err)
	}
	b64 := func(s string) string { return `{"data":"` + base64.StdEncoding.EncodeToString([]byte(s)) + `"}` }
	const part = "--b\r\nContent-Disposition: form-data; name=\"card\"\r\nContent-Type: text/plain\r\n\r\n%s\r\n--b--\r\n"
	d := New([]string{"card"}, nil)
	for body, want := range map[string]string{
		`a=1&card=4111+2222&discard=x`:             `a=1&card=redacted&discard=x`,
		`https://card:80/pay?Card=4111 2222&b=2`:   `https://card:80/pay?Card=redacted&b=2`,
		`order%5Bcard%5D%5Bnumber%5D=41%2611&b=2`:  `order%5Bcard%5D%5Bnumber%5D=redacted&b=2`,
		`{"url":"/?a=1\u0026card=4111","n":"x"}`:   `{"url":"/?a=1\u0026card=redacted","n":"x"}`,
		`{"\u0063ard":"41\"11\\","n":"card: "}`:    `{"\u0063ard":"redacted","n":"card: redacted"}`,
		`{"body":"{\"card\":4111,\"é\":\"\/\"}"}`:  `{"body":"{\"card\":0,\"é\":\"\/\"}"}`,
		`"{\"a\":\"{\\\"card\\\":[\\\"4\\\"]}\"}"`: `"{\"a\":\"{\\\"card\\\":[]}\"}"`,
		`json=%7B%22card%22%3A+%224111%22%7D&b=2`:  `json=%7B%22card%22%3A+%22redacted%22%7D&b=2`,
		"\ufeff{\"card\":1}\n{\"card\":NaN}\n":     "\ufeff{\"card\":0}\n{\"card\":redacted}\n",
		`{"card":{"number":"41`:                    `{"card":{`,
		`refused: {'card': '4111', 'n': 1}`:        `refused: {'card': 'redacted', 'n': 1}`,
		`card="41 11" n=1 card=4111 m=2`:           `card="redacted" n=1 card=redacted m=2`,
		`<p:card t="1">4111</p:card><card/><n>`:    `<p:card t="1">redacted</p:card><card/><n>`,
		"card:\n  number: 4111\n  cvc: 1\nn: 1\n":  "card:\n  redacted\nn: 1\n",
		`{card:"4111",n:1}`:                        `{card:"redacted",n:1}`,
		`{"order[card]":"4111"}`:                   `{"order[card]":"redacted"}`,
		`{"card" => "4111"}`:                       `{"card" => "redacted"}`,
		"card = 4111\nn = 1":                       "card = 0\nn = 1",
		`<card >4111</card>`:                       `<card >redacted</card>`,
		fmt.Sprintf(part, "4111"):                  fmt.Sprintf(part, redacted),
		b64(`{"card":"4111","n":1}`):               b64(`{"card":"redacted","n":1}`),

		// Its value cannot be found in these.
		"name;\"card\"\r\nAda;4111\r\n":  redacted,
		"\x81\xa4card\xa44111":           redacted,
		"c\x00a\x00r\x00d\x00=\x004\x00": redacted,
		packed.String():                  redacted,

		// Nor is it in these.
		"a card for Ada, and\nmore cards: 2": "a card for Ada, and\nmore cards: 2",
		"\x89PNG\r\n\x1a\n\x00card":          "\x89PNG\r\n\x1a\n\x00card",
		"\x81\xa4name\xa3Ada":                "\x81\xa4name\xa3Ada",
	} {
		if got := string(d.Body([]byte(body))); got != want {
			t.Errorf("%q\n got  %q\n want %q", body, got, want)
		}
		if again := string(d.Body([]byte(want))); again != want { // what a replay sends must equal what is stored
			t.Errorf("%q becomes %q", want, again)
		}
	}
}

func TestValueIsRedactedWhereItIsPassedOn(t *testing.T) {
	r := engine.Record{Payload: []byte(`{"card":"41112222","name":"Ada Lovelace","pin":123456}`),
		Output: []byte(`{"n":41112222}`), Calls: []engine.OutsideCall{{
			Target: "/cards/41112222/123456?who=Ada%20Lovelace&n=411122223", Body: []byte("who=Ada+Lovelace")}}}
	New([]string{"card", "name", "pin"}, nil).Redact(&r)
	got := fmt.Sprintf("%s %s %s", r.Calls[0].Target, r.Calls[0].Body, r.Output)
	if want := `/cards/redacted/0?who=redacted&n=411122223 who=redacted {"n":0}`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A handler can still read redacted JSON.
func FuzzFields(f *testing.F) {
	for _, seed := range []string{`{"card":{"a":"}"}}`, `{"a":"card=\"\\","b":"<card>"}`, `card:`, `{"card" : -1e5 }`, `["Y2FyZD0x"]`} {
		f.Add([]byte(seed))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if got := New([]string{"card"}, nil).Body(body); json.Valid(body) && !json.Valid(got) {
			t.Errorf("%q became %q", body, got)
		}
	})
}
