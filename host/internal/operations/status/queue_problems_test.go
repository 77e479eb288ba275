package status

import (
	"errors"
	"testing"

	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/operations"
)

func TestBrokerThatCannotCountIsListedOnce(t *testing.T) {
	var texts []string
	for _, p := range queueProblems([]operations.QueueStatus{
		{Queue: "fine", Broker: "a"}, {Queue: "first", Broker: "b", Error: "timeout"}, {Queue: "second", Broker: "b", Error: "timeout"},
		{Queue: "known", Broker: "away", Error: "timeout"},
	}, map[string]error{"away": errors.New("it is away")}) {
		texts = append(texts, p.Queue+": "+p.Text)
	}
	checktest.Equal(t, "the problems", texts, []string{"first: broker b: timeout"})
}
