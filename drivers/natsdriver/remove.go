package natsdriver

import (
	"context"
	"errors"
	"fmt"

	"github.com/nats-io/nats.go/jetstream"

	"github.com/guesthand/guesthand/drivers"
)

var _ drivers.Remover = (*Driver)(nil)

// StreamOf returns the name of the stream that OpenQueue creates for a queue, if QueueOptions.Names sets no other name.
func StreamOf(name string) string { return streamPrefix + name }

// RemoveQueue implements drivers.Remover.
func (d *Driver) RemoveQueue(ctx context.Context, name string) error {
	n, err := namesOf(drivers.QueueOptions{Name: name})
	if err != nil {
		return fmt.Errorf("queue %s: %w", name, err)
	}
	var errs []error
	fair := fairPrefix + name
	for _, stream := range []string{n.stream, n.deadStream, "KV_" + n.bucket, fair, "KV_" + bucketOf(name, fair)} {
		err := d.deleteStream(ctx, stream)
		if !errors.Is(err, jetstream.ErrStreamNotFound) {
			errs = append(errs, wrap(err, "delete stream "+stream))
		}
	}
	return errors.Join(errs...)
}
