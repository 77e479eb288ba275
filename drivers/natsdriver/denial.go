package natsdriver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// denial is the server's notice that the user lacks a permission. It belongs to the connection: the request itself just
// gets no answer.
type denial struct {
	text string
	at   time.Time
}

// denialOf returns, for a timeout, a denial that came while the request may have been waiting. Otherwise it returns nil.
func (d *Driver) denialOf(err error) *denial {
	last := d.denied.Load()
	if last == nil || time.Since(last.at) > sendWait {
		return nil
	}
	if !errors.Is(err, context.DeadlineExceeded) && !errors.Is(err, nats.ErrTimeout) &&
		!errors.Is(err, jetstream.ErrAsyncPublishTimeout) {
		return nil
	}
	return last
}

// withDenial adds to an error the denial that may have caused it. nil stays nil.
func (d *Driver) withDenial(err error) error {
	if last := d.denialOf(err); last != nil {
		return fmt.Errorf("%w; the user lacks a permission, see docs/drivers/nats.md: %s", err, last.text)
	}
	return err
}
