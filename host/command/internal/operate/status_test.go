package operate

import (
	"testing"

	"github.com/guesthand/guesthand/host"
)

// A producer chooses the job of a message. Its text must not become a part of a command.
func TestAdviceQuotes(t *testing.T) {
	for _, tt := range []struct {
		problem   host.Problem
		job, want string
	}{
		{host.Problem{Kind: host.NoHandler}, "orders", "to add one: guesthand deploy orders.wasm"},
		{host.Problem{Kind: host.NoHandler}, "a b;echo hi", "no module can have this name: correct the producer, or route the name in the queue's jobs"},
		{host.Problem{Kind: host.Failing}, "$(echo hi)", "to read the errors: guesthand runs --job '$(echo hi)'"},
		{host.Problem{Kind: host.Paused}, "a>b", "to resume it: guesthand resume 'q/a>b'"},
	} {
		p := tt.problem
		p.Queue, p.Job = "q", tt.job
		if got := advice(p); got != tt.want {
			t.Errorf("got %s\nwant %s", got, tt.want)
		}
	}
}
