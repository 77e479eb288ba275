package meter

import (
	"net/url"
	"strings"
	"testing"
)

func TestQueryOfRefusesWhatItWouldIgnore(t *testing.T) {
	want := Query{Month: "last", By: "job"}
	if got, err := QueryOf(want.Values()); err != nil || got.Values().Encode() != want.Values().Encode() {
		t.Errorf("QueryOf(%v) = %+v, %v", want.Values(), got, err)
	}
	for text, values := range map[string]url.Values{`"costumer" is not a parameter`: {"costumer": {"acme"}}, "job: is given twice": {"job": {"a", "b"}}} {
		if _, err := QueryOf(values); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("QueryOf(%v): %v, want %s", values, err, text)
		}
	}
}
