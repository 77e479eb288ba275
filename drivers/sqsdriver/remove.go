package sqsdriver

import (
	"context"
	"errors"
	"fmt"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sqs"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/copying"
)

var _ drivers.Remover = (*Driver)(nil)

// RemoveQueue implements drivers.Remover. SQS may list a deleted queue for another minute.
func (d *Driver) RemoveQueue(ctx context.Context, name string) error {
	n, err := namesOf(drivers.QueueOptions{Name: name})
	if err != nil {
		return fmt.Errorf("queue %s: %w", name, err)
	}
	return errors.Join(d.deleteQueue(ctx, n.queue), d.deleteQueue(ctx, n.dead))
}

func (d *Driver) deleteQueue(ctx context.Context, name string) error {
	ctx, cancel := context.WithTimeout(ctx, d.o.CallTimeout)
	defer cancel()
	found, err := d.c.GetQueueUrl(ctx, &sqs.GetQueueUrlInput{QueueName: aws.String(name)}, harmless)
	if err == nil {
		_, err = d.c.DeleteQueue(ctx, &sqs.DeleteQueueInput{QueueUrl: found.QueueUrl})
	}
	if isMissing(err) {
		return nil
	}
	return copying.Wrap(err, "delete queue "+name)
}
