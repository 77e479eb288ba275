package redact

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/fields"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func answered(name, target, body string) engine.OutsideCall {
	return engine.OutsideCall{Name: name, Target: target, Answer: &engine.Answer{Header: http.Header{}, Body: []byte(body)}}
}

func expect(t *testing.T, what string, got any, want string) {
	t.Helper()
	if text := fmt.Sprintf("%s", got); text != want {
		t.Errorf("%s:\n got  %q\n want %q", what, text, want)
	}
}

func TestSampleMasksWhatItStores(t *testing.T) {
	const login = `{"accessToken":"abcdef123456","echo":"abcdef123456","secret":{"user":"bob"},"iban":"DE1","key":"own-secret","sent":"in-request"}`
	r := engine.Record{Payload: []byte(`{"apiKey":"a","name":"prod/db1"}`), Headers: map[string][]string{"X-Api-Key": {"b"}},
		Calls: []engine.OutsideCall{
			answered("POST", "https://a.test/login?api_key=c&n=1", login),
			answered("GET", "https://a.test/users/bob/abcdef123456", `{"n":1}`),
			answered("GET", "https://a.test/token", "0123-4567-89"),
			answered("GET", "https://token.test/id", "plain-answer"),
			answered("sql", "select * from t where secret = $1", `{"$rows":[{"api_key":{"$hex":"ff"}}],"$copy":{"[secret][id]":["a"]}}`),
		}}
	r.Calls[0].Body = []byte(`{"password":"in-request","SecretId":"prod/db1"}`)
	r.Calls[0].Answer.Header = http.Header{"Set-Cookie": {"a=b"}, "X-Amz-Crc32": {"1"}}
	r.Calls[1].Answer.Header = http.Header{"X-Amz-Crc32": {"1"}}
	got, masked := New([]string{"iban"}, map[string]string{"OWN": "own-secret"}).Sample(r, nil)

	expect(t, "the message", []any{got.Payload, got.Headers}, `[{"apiKey":"redacted","name":"prod/db1"} map[X-Api-Key:[redacted]]]`)
	for i, want := range []string{
		`[https://a.test/login?api_key=redacted&n=1 map[Set-Cookie:[redacted]] ` +
			`{"accessToken":"redacted","echo":"redacted","secret":{"user":"redacted"},"iban":"redacted","key":"[secret.OWN]","sent":"redacted"}]`,
		`[https://a.test/users/redacted/redacted map[X-Amz-Crc32:[1]] {"n":1}]`,
		`[https://a.test/token map[] redacted]`,
		`[https://token.test/id map[] plain-answer]`,
		`[select * from t where secret = $1 map[] {"$rows":[{"api_key":{"$hex":"00"}}],"$copy":{"[secret][id]":["redacted"]}}]`,
	} {
		c := got.Calls[i]
		expect(t, "a call", []any{c.Target, c.Answer.Header, c.Answer.Body}, want)
	}
	expect(t, "the list", masked, "[Set-Cookie X-Api-Key [secret][id] accessToken apiKey api_key password secret token]")
	expect(t, "the run's own answer", []any{r.Calls[0].Answer.Header, r.Calls[0].Answer.Body}, "[map[Set-Cookie:[a=b] X-Amz-Crc32:[1]] "+login+"]")
}

func TestKeptValueStaysWhenItIsPassedOn(t *testing.T) {
	r := engine.Record{Calls: []engine.OutsideCall{answered("GET", "/", `{"token":"made-up-1"}`), answered("GET", "/", "")}}
	r.Calls[1].Header = http.Header{"X-Api-Key": {"made-up-1"}}
	got, masked := New(nil, nil).Sample(r, []string{"token"})
	expect(t, "the answer and the list", []any{got.Calls[0].Answer.Body, masked}, `[{"token":"made-up-1"} []]`)
}

func TestSampleOfCompressedAnswers(t *testing.T) {
	var b bytes.Buffer
	z := gzip.NewWriter(&b)
	if _, err := z.Write([]byte(`{"apiKey":"a","b":"own-secret"}`)); errors.Join(err, z.Close()) != nil {
		t.Fatal(err)
	}
	r := engine.Record{Calls: []engine.OutsideCall{answered("GET", "/", b.String()), answered("GET", "/", "brotli")}}
	r.Calls[1].Answer.Header.Set("Content-Encoding", "br")
	got, masked := New(nil, map[string]string{"OWN": "own-secret"}).Sample(r, nil)
	plain, packing, _ := fields.Unpack(got.Calls[0].Answer.Body, "")
	if packing == nil {
		t.Error("the answer is no longer compressed")
	}
	expect(t, "the answers and the list", []any{plain, got.Calls[1].Answer.Body, masked},
		`[{"apiKey":"redacted","b":"[secret.OWN]"} redacted [apiKey body]]`)
}

func TestStreamOfASampleKeepsItsLengths(t *testing.T) {
	var r engine.Record
	for _, piece := range []string{"$6\r\napiKey\r\n$10\r\n0123", "45678x\r\n$6\r\nsecret\r\n$3\r\nabc\r\n"} {
		r.Calls = append(r.Calls, answered("tcp_read", "1", piece))
	}
	got, _ := New(nil, nil).Sample(r, nil)
	expect(t, "the pieces", strings.Join([]string{string(got.Calls[0].Answer.Body), string(got.Calls[1].Answer.Body)}, "|"),
		"$6\r\napiKey\r\n$10\r\nreda|cted  \r\n$6\r\nsecret\r\n$3\r\nred\r\n")
	_, again := New(nil, nil).Sample(got, nil)
	expect(t, "the secrets of the masked stream", again, "[]")
}
