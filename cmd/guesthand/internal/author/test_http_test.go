package author

import (
	"encoding/json"
	"testing"

	"github.com/guesthand/guesthand/host/egress"
)

func TestSampleRequests(t *testing.T) {
	const body = `{"z": "<", "a": 1.0}`
	var requests []sampleRequest
	if err := json.Unmarshal([]byte(`[{"url": "/orders", "body": "other"},
		{"url": "/orders/7", "sent": {"n": [14, 9007199254740993]}, "body": `+body+`}]`), &requests); err != nil {
		t.Fatal(err)
	}
	for sent, want := range map[string]string{
		`{"n":[14.0,9007199254740993]}`: body,
		`{"n":[14,9007199254740992]}`:   "other",
		`{"n":["14",9007199254740993]}`: "other",
	} {
		var h localHTTP
		h.expect(requests)
		got, err := h.answer(egress.Request{URL: "https://shop.example/orders/7", Body: []byte(sent)})
		if err != nil || string(got.Body) != want {
			t.Errorf("%s: %+v, %v", sent, got, err)
		}
	}
}
