package admin_test

import (
	"strings"
	"testing"
)

// limited has a handler for the job small, which takes three bytes.
type limited struct{ *fake }

func (limited) PayloadLimit(_, job string) (int, bool) { return 3, job == "small" }

func TestWhatTheAPISends(t *testing.T) {
	const batch = `{"messages":[{"job":"small","payload_base64":"MTIzNA=="},{"job":"small","payload_base64":"MTIz"}]}`
	const secondOnly = `send its address"}},{"id":"0"`
	for _, tc := range []struct {
		path, body   string
		status, sent int
		answer       string
	}{
		{"jobs/small", "123", 202, 1, ""},
		{"jobs/small", "1234", 413, 0, "4 bytes is over the handler's limit of 3"},
		{"jobs/elsewhere", "1234", 202, 1, ""},
		{"messages", batch, 200, 1, secondOnly},
		{"messages", "\ufeff" + batch, 200, 1, secondOnly},
		{"messages", "\xff\xfe" + strings.Join(strings.Split(batch, ""), "\x00") + "\x00", 200, 1, secondOnly},
	} {
		f := new(fake)
		address, _, _ := serve(t, limited{f}, "")
		status, answer := request(t, "POST", "http://"+address+"/v1/queues/q/"+tc.path, tc.body, nil)
		if status != tc.status || len(f.sent) != tc.sent || !strings.Contains(answer, tc.answer) {
			t.Errorf("POST %s %.20q = %d %s with %d sent; want %d %s with %d",
				tc.path, tc.body, status, answer, len(f.sent), tc.status, tc.answer, tc.sent)
		}
	}
}
