package samples_test

import (
	"encoding/json"
	"testing"

	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/samples"
)

// A variation that is not JSON would fail in both twins, and so show nothing.
func TestVariationsStayJSON(t *testing.T) {
	got := map[string]string{}
	for _, v := range samples.Vary([]samples.Sample{{Payload: []byte(` {"to": "bo@x" , "n": [0, {"ok": true}]}`)}}, nil) {
		if !json.Valid(v.Payload) {
			t.Errorf("%s: %s is not JSON", v.Change, v.Payload)
		}
		got[v.Change] = string(v.Payload)
	}
	for change, want := range map[string]string{
		"without to":        ` { "n": [0, {"ok": true}]}`,
		"without ok":        ` {"to": "bo@x" , "n": [0, {}]}`,
		"without n[1]":      ` {"to": "bo@x" , "n": [0]}`,
		"with another to":   ` {"to": "ao@x" , "n": [0, {"ok": true}]}`,
		"with another n[0]": ` {"to": "bo@x" , "n": [1, {"ok": true}]}`,
		"with null for ok":  ` {"to": "bo@x" , "n": [0, {"ok": null}]}`,
	} {
		if got[change] != want {
			t.Errorf("%s: %s, want %s", change, got[change], want)
		}
	}
}
