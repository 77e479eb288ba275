package quota

import (
	"fmt"
	"time"

	"golang.org/x/time/rate"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
)

// A broker remembers an idempotency key for up to keyLife, long after its message has ended. That takes about keySize bytes.
const (
	keyLife = 24 * time.Hour
	keySize = 512
)

// admitKeys refuses follow-up messages if the keys of a plan's customer would take more room than its waiting messages may. Each host
// counts by itself.
func (q *Quota) admitKeys(a *stage.Attempt) error {
	keys := 0
	for _, m := range a.FollowUps {
		if _, inHeader := m.Headers.Get(abi.HeaderKey); inHeader || m.Key != "" {
			keys++
		}
	}
	h := a.Handler
	if keys == 0 || h.Plan == "" {
		return nil
	}
	maximum := int(q.Bound(h.Plan) / keySize)
	q.mu.Lock()
	defer q.mu.Unlock()
	left := q.keys[h.Customer]
	if left == nil || left.Burst() != maximum {
		left = rate.NewLimiter(rate.Limit(float64(maximum)/keyLife.Seconds()), maximum)
		q.keys[h.Customer] = left
	}
	if left.AllowN(time.Now(), keys) {
		return nil
	}
	return fmt.Errorf("the customer %s has used its %d idempotency keys of a day; send without keys, or raise waiting under "+
		"[plans.%s.customer]", h.Customer, maximum, h.Plan)
}
