package queueing

import "testing"

func TestQueueName(t *testing.T) {
	for name, want := range map[string]string{"az_09": "az_09", "Slow Lane": "slow-lane", "`{/:ö": "-----"} {
		if got := QueueName(name); got != want {
			t.Errorf("QueueName(%q) = %q, want %q", name, got, want)
		}
	}
}
