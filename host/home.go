package host

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/google/uuid"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/pipeline/followup/onetask"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/builtin"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
	"github.com/guesthand/guesthand/host/internal/store/metrics"
)

// home returns what the worker instances of a handler use without a message.
func (h *Host) home(handler config.Handler) (engine.Home, error) {
	home, err := Resources{h.status.Resources}.home(handler, true)
	if err != nil {
		return home, err
	}
	home.Send = func(ctx context.Context, s engine.Send) error { return h.sendNow(ctx, s, &handler) }
	home.SendTotal = handler.SendTotal
	if handler.SendAsCustomer {
		home.Send = func(context.Context, engine.Send) error {
			return fmt.Errorf("%w: with send_as_customer, only the run of a message can send, because background work has no customer",
				capability.ErrNotGranted)
		}
	}
	home.Observer = callCounter{h.status.Metrics, handler.Job}
	if handler.KV == nil {
		return home, nil
	}
	c, first := h.Config(), ""
	for queue := range c.Queues {
		if first == "" {
			first = queue
		} else if c.BucketBroker(queue) != c.BucketBroker(first) {
			return home, errors.New(`with instances = "worker", kv needs one place for the messages of all brokers; name it in [store]`)
		}
	}
	home.Bucket = h.bucket(first, &handler)
	return home, nil
}

func (h *Host) sendNow(ctx context.Context, s engine.Send, sender *config.Handler) error {
	q, err := h.ops.Metered(ctx, s.Queue)
	if err != nil {
		return err
	}
	m, to := s.Message, h.Config().Queues[s.Queue]
	if err := cmp.Or(to.CheckJob(m.Job), onetask.Check(&to, &m, sender)); err != nil {
		return fmt.Errorf("%w: %s", capability.ErrNotGranted, err.Error())
	}
	m.ID = uuid.NewString()
	if s.Delay > 0 {
		m.NotBefore = time.Now().Add(s.Delay)
	}
	if err := q.Send(ctx, []drivers.Message{m})[0].Err; err != nil {
		h.log.Warn("background work could not send a message", logkey.Queue, s.Queue, logkey.Error, err)
		return fmt.Errorf("queue %s: %w", s.Queue, err)
	}
	return nil
}

// callCounter adds the calls of background work to the metrics.
type callCounter struct {
	metrics *metrics.Metrics
	job     string
}

func (c callCounter) Called(name string, call *engine.OutsideCall, began time.Time, err error) {
	kind, _ := builtin.Of(call.Name)
	c.metrics.Call(c.job, name, kind.Failure(call, err) == "")
	c.metrics.CallTook(c.job, name, time.Since(began))
}
