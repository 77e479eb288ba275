package host_test

import "testing"

// The API keeps these headers.
func TestGroupsByKeysOfMerging(t *testing.T) {
	h := newRig(t, `
[queues.q]
broker = "b"
jobs = { edited = "index" }
[handlers.sync]
unique = "header:Account"
[handlers.index]
debounce = { key = "header:document", wait = "1s" }
`).start()
	for _, c := range []struct {
		job, header string
		want        bool
	}{{"sync", "Account", true}, {"edited", "Document", true}, {"sync", "Document", false}, {"other", "Account", false}} {
		if got := h.GroupsBy("q", c.job, c.header); got != c.want {
			t.Errorf("GroupsBy(%s, %s) = %t, want %t", c.job, c.header, got, c.want)
		}
	}
}
