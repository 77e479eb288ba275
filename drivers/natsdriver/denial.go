package natsdriver

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// denial is the server's notice that the user lacks a permission. The server sends the notice to the connection as a
// whole; the refused request just gets no answer.
type denial struct {
	text string
	at   time.Time
}

// denialOf returns the denial that may have caused err: err must be a timeout, and the denial must be recent. Otherwise
// it returns nil.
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

// withDenial adds to an error the text of the denial that may have caused it. It returns nil for nil.
func (d *Driver) withDenial(err error) error {
	last := d.denialOf(err)
	if last != nil {
		return fmt.Errorf("%w; the user lacks a permission, see docs/brokers/nats.md: %s", err, last.text)
	}
	return err
}

// denies publishes a message, and reports whether the server forbids its subject. The server sends a denial before it
// answers the following flush.
func (d *Driver) denies(ctx context.Context, subject, body string) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, sendWait)
	defer cancel()
	if err := d.nc.Publish(subject, []byte(body)); err != nil {
		return false, err
	}
	if err := d.nc.FlushWithContext(ctx); err != nil {
		return false, err
	}
	last := d.nc.LastError() // this may be an older error, and only the error's text names the subject
	return errors.Is(last, nats.ErrPermissionViolation) && strings.Contains(last.Error(), `"`+subject+`"`), nil
}
