package fields_test

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/fields"
	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
)

// The tests of package records cover the formats.

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func withOthers(n int, names ...string) []string {
	for i := range n {
		names = append(names, fmt.Sprintf("f%04d", i))
	}
	return names
}

func TestManyNames(t *testing.T) {
	mask := fields.Redactor(withOthers(1000, "card", "cardholder", "Größe", "key"), nil, nil, nil)
	for text, want := range map[string]string{
		"CARD=1&cardholder=2&cards=3&f0999=4&f1000=5":  "CARD=redacted&cardholder=redacted&cards=3&f0999=redacted&f1000=5",
		"{\"GRÖßE\":\"a\",\"\u212aey\":\"b\",\"k\":1}": "{\"GRÖßE\":\"redacted\",\"\u212aey\":\"redacted\",\"k\":1}",
		"\x00\x81xf0500y": "redacted",
		"\x00\x81xf050y":  "\x00\x81xf050y",
	} {
		if got := string(mask([]byte(text))); got != want {
			t.Errorf("%q is masked as %q, want %q", text, got, want)
		}
	}
}

func TestSearchThatGivesUpShowsNothing(t *testing.T) {
	payload := []byte(`{"a":"x","b":"card=4111111111","card":"5500000000"}`)
	const log, masked = "paid with 5500000000, card: 123", "paid with redacted, card: 0"
	for allowed := 0; ; allowed++ {
		asked := 0
		got := string(fields.Redactor([]string{"card"}, payload, nil, func() bool { asked++; return asked > allowed })([]byte(log)))
		if asked <= allowed && got == masked {
			return
		}
		if got != fields.Redacted {
			t.Fatalf("after %d steps the log is %q, want %q", allowed, got, fields.Redacted)
		}
	}
}

func BenchmarkNames(b *testing.B) {
	payload := []byte("[" + strings.Repeat(`{"id":1234,"name":"fine tea","qty":2},`, 25_000) + "{}]")
	for _, n := range []int{1, 1000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			names := withOthers(n)
			for b.Loop() {
				fields.Redactor(names, payload, nil, nil)([]byte("hello"))
			}
		})
	}
}
