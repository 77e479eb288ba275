package followup

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/logkey"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability"
	"github.com/guesthand/guesthand/host/internal/sandbox/capability/send"
)

// batchName is the number of characters by which the id of a message names its batch.
const batchName = 10

// Flush implements send.Flusher. The ids of a batch differ from those of every other batch, because the next run of the
// parent may send other messages. Only a durable run that makes an unanswered flush again repeats them.
func (o outbox) Flush(ctx context.Context, b send.Batch) error {
	a := o.attempt
	if err := checkRepeated(a, b.Sends); err != nil {
		return fmt.Errorf("%w: %s", capability.ErrNotGranted, err.Error())
	}
	infix := ".n" + strings.ToLower(cmp.Or(b.Key, rand.Text())[:batchName]) + "."
	inherited, err := payForBatch(a, o.countersOf(a.Queue.Name), infix, len(b.Sends))
	if err != nil {
		return fmt.Errorf("%w: %s", capability.ErrTooLarge, err.Error())
	}
	a.Batch = infix
	a.FollowUps = address(a, b.Sends, lineage{inherited, infix, b.Traceparent}, time.Now())
	defer func() {
		a.Batch = ""
		a.FollowUps = nil
	}()
	err = stage.TryWithin(ctx, a.Queue.Deadline(), func(ctx context.Context) error { return a.Queue.Host.Stages.Publish(ctx, a) })
	switch { // the errors of drivers are not wrapped, because the guest would see some of them as a malformed call
	case err == nil:
		return nil
	case errors.Is(err, drivers.ErrTooLarge):
		return fmt.Errorf("%w: %s", capability.ErrTooLarge, err.Error())
	case stage.Permanent(err):
		return fmt.Errorf("%w: %s", capability.ErrNotGranted, err.Error())
	}
	a.Queue.Warn("flush "+a.Job, "a handler could not send messages at once", logkey.Job, a.Job, logkey.ID, a.ID, logkey.Error, err)
	return fmt.Errorf("%w: the broker has not confirmed a message", capability.ErrUnavailable)
}
