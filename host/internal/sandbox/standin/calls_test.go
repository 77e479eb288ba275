package standin

import (
	"encoding/json"
	"os"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/loopbacktest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

func TestSampleRequests(t *testing.T) {
	const body = `{"z": "<", "a": 1.0}`
	var requests []Call
	if err := json.Unmarshal([]byte(`[{"url": "/orders", "body": "other"},
		{"url": "/orders/7", "sent": {"n": [14, 9007199254740993]}, "body": `+body+`}]`), &requests); err != nil {
		t.Fatal(err)
	}
	for sent, want := range map[string]string{
		`{"n":[14.0,9007199254740993]}`: body,
		`{"n":[14,9007199254740992]}`:   "other",
		`{"n":["14",9007199254740993]}`: "other",
	} {
		s := New("the test", map[string][]Call{"http": requests})
		got, err := s.Answer("http", &engine.OutsideCall{Target: "https://shop.example/orders/7", Body: []byte(sent)})
		if err != nil || string(got.Body) != want {
			t.Errorf("Answer(%s) = %q, %v; want %q", sent, got.Body, err, want)
		}
	}
}
