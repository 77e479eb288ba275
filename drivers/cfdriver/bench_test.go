package cfdriver_test

import (
	"context"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cloudflare/cloudflare-go/v7/option"
	"github.com/cloudflare/cloudflare-go/v7/queues"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/cfdriver"
	"github.com/guesthand/guesthand/drivers/cfdriver/cftest"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// BenchmarkDrain receives and acknowledges messages of 1 KiB through the driver. Then it does the same with the plain
// SDK (pull 100, acknowledge them, four loops) on the same server, and reports the ratio of the two rates.
func BenchmarkDrain(b *testing.B) {
	s := cftest.Start(b)
	d := open(b, s.URL, cfdriver.Options{})
	b.Cleanup(func() { queuetest.Close(b, d) })
	q := queuetest.Open(b, d, drivers.QueueOptions{Name: "drain", Lease: time.Hour})
	queuetest.DrainBeside(b, q, 400, 4, func() { drainPlain(b, s, "guesthand-drain", b.N) })
}

func drainPlain(b *testing.B, s *cftest.Server, name string, n int) {
	service := queues.NewQueueService(option.WithBaseURL(s.URL), option.WithAPIToken(cftest.Token))
	var list queues.QueueListParams
	list.AccountID.Value = cftest.Account
	page, err := service.List(context.Background(), list)
	if err != nil {
		b.Fatal(err)
	}
	id := ""
	for _, q := range page.Result {
		if q.QueueName == name {
			id = q.QueueID
		}
	}
	var left atomic.Int64
	left.Store(int64(n))
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for left.Load() > 0 {
				if err := pullAndAck(service, id, &left); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	wg.Wait()
}

func pullAndAck(service *queues.QueueService, id string, left *atomic.Int64) error {
	var pull queues.MessagePullParams
	pull.AccountID.Value = cftest.Account
	pull.BatchSize.Value, pull.BatchSize.Present = 100, true
	got, err := service.Messages.Pull(context.Background(), id, pull)
	if err != nil || len(got.Messages) == 0 {
		return err
	}
	var ack queues.MessageAckParams
	ack.AccountID.Value = cftest.Account
	for _, m := range got.Messages {
		var a queues.MessageAckParamsAck
		a.LeaseID.Value, a.LeaseID.Present = m.LeaseID, true
		ack.Acks.Value, ack.Acks.Present = append(ack.Acks.Value, a), true
	}
	_, err = service.Messages.Ack(context.Background(), id, ack)
	left.Add(-int64(len(got.Messages)))
	return err
}

// TestMemoryIsFlat only runs if GUESTHAND_SOAK is set, because it is slower than the other tests.
func TestMemoryIsFlat(t *testing.T) {
	if os.Getenv("GUESTHAND_SOAK") == "" {
		t.Skip("GUESTHAND_SOAK is not set: 50,000 messages would be the slowest test here")
	}
	d := open(t, cftest.Start(t).URL, cfdriver.Options{})
	t.Cleanup(func() { queuetest.Close(t, d) })
	queuetest.MemoryFlat(t, queuetest.Open(t, d, drivers.QueueOptions{Lease: time.Hour}), 50_000)
}
