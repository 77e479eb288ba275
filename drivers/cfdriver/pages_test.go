package cfdriver_test

import (
	"fmt"
	"testing"

	"github.com/guesthand/guesthand/drivers/cfdriver/cftest"
)

// The second start finds the queues that the first one has made, although they are not on the list's first page.
func TestAccountWithManyQueues(t *testing.T) {
	t.Parallel()
	s := cftest.Start(t)
	for i := range 50 {
		s.Add(cftest.Queue{Name: fmt.Sprint(deadName, i)})
	}
	benchOn(t, s, setting{}).sendIDs("m")
	if d := benchOn(t, s, setting{}).take(1)[0]; d.ID != "m" || s.Calls(cftest.ActionCreate) != 2 {
		t.Errorf("received %q, after %d requests to create a queue", d.ID, s.Calls(cftest.ActionCreate))
	}
}
