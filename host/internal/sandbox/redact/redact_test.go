package redact

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestRedactedBody(t *testing.T) {
	d := New([]string{"card", "Tags"}, map[string]string{
		"key": "s3cret-key", "short": "ab", "longer": "s3cret-key-2", "odd": `a&b "c"!`, "azure": "8Q~x*y/z+=", "number": "12345678",
		"account": `{"user":"u","card":1}`})
	for body, want := range map[string]string{
		`{"card":"4111", "n":1}`:                  `{"card":"redacted", "n":1}`,
		`{ "a": [{"CARD" : 4111}], "card":true }`: `{ "a": [{"CARD" : 0}], "card":false }`,
		`{"tags":["x",{"card":1}],"x":"card"}`:    `{"tags":[],"x":"card"}`,
		`["card","tags",{"card":{"n":1}}]`:        `["card","tags",{"card":{}}]`,
		`key=s3cret-key ab`:                       `key=[secret.key] ab`,
		`s3cret-key-2`:                            `[secret.longer]`,
		`password=a%26b+%22c%22%21`:               `password=[secret.odd in a form]`,
		`password=a%26b%20%22c%22!`:               `password=[secret.odd in JavaScript's URL]`,
		`{"password":"a&b \"c\"!"}`:               `{"password":"[secret.odd in JSON]"}`,
		`{"password":"a\u0026b \"c\"!"}`:          `{"password":"[secret.odd in Go's JSON]"}`,
		`s=8Q%7Ex*y%2Fz%2B%3D`:                    `s=[secret.azure in JavaScript's form]`,
		`/8Q~x%2Ay/z%2B%3D`:                       `/[secret.azure in Python's path]`,
		`/8Q~x%2Ay%2Fz+=`:                         `/[secret.azure in Go's path]`,
		`{"shop":12345678,"card":"4111"}`:         `{"shop":[secret.number],"card":"redacted"}`,
		`[{"user":"u","card":1},{"card":1}]`:      `[[secret.account],{"card":0}]`,
		``:                                        ``,
	} {
		got := d.Body([]byte(body))
		if string(got) != want {
			t.Errorf("%s\n got  %s\n want %s", body, got, want)
		}
		if again := string(d.secrets.Reveal(got)); strings.Contains(want, "[secret.") && !strings.Contains(want, "card\":") && again != body {
			t.Errorf("a replay finds %s instead of %s", again, body)
		}
	}
}

// A handler that checks a token in a header finds it in a replay too.
func TestSecretsInHeadersComeBack(t *testing.T) {
	d := New(nil, map[string]string{"token": "s3cret-key"})
	header := map[string][]string{"X-Token": {"s3cret-key"}}
	stored := engine.Record{Headers: header, Calls: []engine.OutsideCall{{Answer: &engine.Answer{Header: header}}}}
	d.Redact(&stored)
	replayed := stored
	d.Reveal(&replayed)
	for want, r := range map[string]engine.Record{"[secret.token]": stored, "s3cret-key": replayed} {
		if message, answer := r.Headers["X-Token"][0], r.Calls[0].Answer.Header.Get("X-Token"); message != want || answer != want {
			t.Errorf("%s and %s, want %s", message, answer, want)
		}
	}
}
