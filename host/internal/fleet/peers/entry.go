package peers

import (
	"fmt"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
)

// The bounds of what a host announces. If a broker refused the value for its size, the other hosts would forget this one.
const (
	maxBriefQueues  = 200
	maxBriefReasons = 10
	maxBriefText    = 300 // bytes
)

// Brief returns what a host announces of its status, which others show if it does not answer. It has nothing by job, and a
// bounded size.
func Brief(s HostStatus) HostStatus {
	brief := s
	brief.Handlers = map[string]string{}
	brief.Queues = []HostQueue{}
	brief.Unready = []string{}
	for _, q := range s.Queues[:min(len(s.Queues), maxBriefQueues)] {
		brief.Queues = append(brief.Queues, HostQueue{Queue: drivers.Abridge(q.Queue, maxBriefText), Running: q.Running, Jobs: []metrics.Totals{}})
	}
	for _, why := range s.Unready[:min(len(s.Unready), maxBriefReasons)] {
		brief.Unready = append(brief.Unready, drivers.Abridge(why, maxBriefText))
	}
	if more := len(s.Unready) - maxBriefReasons; more > 0 {
		brief.Unready = append(brief.Unready, fmt.Sprintf("and %d more reasons", more))
	}
	return brief
}
