package cfdriver_test

import (
	"testing"
)

// A Worker's messages have the type json, which a pull returns plain or in base64.
func TestJSONBodies(t *testing.T) {
	t.Parallel()
	for _, encoded := range []bool{false, true} {
		b := newBench(t, setting{})
		if encoded {
			b.s.EncodeJSON()
		}
		for body, want := range map[string]string{
			`{"a":1}`: `{"a":1}`, `[1]`: `[1]`, `"e30="`: `"e30="`, `7`: `7`,
			`1234`: `1234`, `true`: `true`, `null`: `null`, // valid base64, too
			`{"guesthand":1,"job":"click","json":{"a":1}}`: `{"a":1}`,
		} {
			b.s.Inject(b.name, "json", []byte(body))
			d := b.take(1)[0]
			if string(d.Payload) != want || d.Broken != "" {
				t.Errorf("%s, encoded %t: payload %q, broken %q", body, encoded, d.Payload, d.Broken)
			}
			b.mustSettle(ack(d))
		}
	}
}
