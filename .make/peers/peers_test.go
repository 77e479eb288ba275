package peers_test

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/sqs"
	"github.com/aws/aws-sdk-go-v2/service/sqs/types"
	"github.com/cloudflare/cloudflare-go/v7/option"
	"github.com/cloudflare/cloudflare-go/v7/queues"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	amqp "github.com/rabbitmq/amqp091-go"
	"github.com/redis/go-redis/v9"

	"github.com/guesthand/guesthand/drivers/cfdriver/cftest"
)

// The drain functions fill a queue with messages of 1 KiB and empty it as the client's documentation
// shows. They return messages a second.

// together calls f in several goroutines until it returns false, and returns the time.
func together(t testing.TB, workers int, f func(ctx context.Context, worker int) (more bool, err error)) time.Duration {
	began := time.Now()
	var wg sync.WaitGroup
	for i := range workers {
		wg.Go(func() {
			for {
				more, err := f(context.Background(), i)
				if err != nil {
					t.Error(err)
				}
				if !more || err != nil {
					return
				}
			}
		})
	}
	wg.Wait()
	return time.Since(began)
}

func perSecond(n int, took time.Duration) float64 { return float64(n) / took.Seconds() }

// drainRabbit acknowledges messages one by one, with a prefetch of 256, on a quorum queue.
func drainRabbit(t testing.TB, url string, count int) float64 {
	conn, err := amqp.Dial(url)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ch, err := conn.Channel()
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ch.QueueDeclare("plain", true, false, false, false, amqp.Table{"x-queue-type": "quorum"}); err != nil {
		t.Fatal(err)
	}
	if err := ch.Confirm(false); err != nil {
		t.Fatal(err)
	}
	payload := make([]byte, drainBytes)
	for sent := 0; sent < count; {
		var waiting []*amqp.DeferredConfirmation
		for range min(500, count-sent) {
			c, err := ch.PublishWithDeferredConfirmWithContext(t.Context(), "", "plain", false, false,
				amqp.Publishing{DeliveryMode: amqp.Persistent, Body: payload, MessageId: "01a22e9b-7f10-7000-8000-000000000000", Type: "sum"})
			if err != nil {
				t.Fatal(err)
			}
			waiting = append(waiting, c)
		}
		for _, c := range waiting {
			c.Wait()
		}
		sent += len(waiting)
	}
	if err := ch.Qos(256, 0, false); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	messages, err := ch.Consume("plain", "", false, false, false, false, nil)
	if err != nil {
		t.Fatal(err)
	}
	for range count {
		m := <-messages
		noop(m.Body)
		if err := m.Ack(false); err != nil {
			t.Fatal(err)
		}
	}
	// RabbitMQ confirms the end of the channel after it has processed the last acknowledgement.
	if err := ch.Close(); err != nil {
		t.Fatal(err)
	}
	took := time.Since(began)
	if ch, err = conn.Channel(); err == nil {
		_, err = ch.QueueDelete("plain", false, false, false)
	}
	if err != nil {
		t.Error(err)
	}
	return perSecond(count, took)
}

func fillRedis(t testing.TB, c *redis.Client, count int) {
	payload := make([]byte, drainBytes-8)
	for n := 0; n < count; {
		pipe := c.Pipeline()
		for range min(500, count-n) {
			pipe.RPush(t.Context(), "plain", fmt.Appendf(nil, "%08d%s", n, payload))
			n++
		}
		if _, err := pipe.Exec(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
}

// drainRedis moves each message to a list of messages in progress, and then removes it from that list.
func drainRedis(t testing.TB, c *redis.Client, count int) float64 {
	fillRedis(t, c, count)
	var left atomic.Int64
	left.Store(int64(count))
	return perSecond(count, together(t, drainWorkers, func(ctx context.Context, i int) (bool, error) {
		if left.Add(-1) < 0 {
			return false, nil
		}
		busy := fmt.Sprint("busy:", i)
		m, err := c.BLMove(ctx, "plain", busy, "LEFT", "RIGHT", time.Second).Result()
		if err == nil {
			err = c.LRem(ctx, busy, 1, m).Err()
		}
		return true, err
	}))
}

var (
	takeMany = redis.NewScript(`local ms = redis.call('LPOP', KEYS[1], ARGV[1])
if ms then redis.call('RPUSH', KEYS[2], unpack(ms)) end
return ms`)
	ackMany = redis.NewScript(`for _, m in ipairs(ARGV) do redis.call('LREM', KEYS[1], 1, m) end`)
)

// drainRedisLua does the same with minimal Lua scripts, in batches of 16.
func drainRedisLua(t testing.TB, c *redis.Client, count int) float64 {
	fillRedis(t, c, count)
	return perSecond(count, together(t, drainWorkers, func(ctx context.Context, i int) (bool, error) {
		busy := fmt.Sprint("busy:", i)
		ms, err := takeMany.Run(ctx, c, []string{"plain", busy}, 16).Slice()
		if err == redis.Nil {
			return false, nil
		}
		if err == nil {
			err = ackMany.Run(ctx, c, []string{busy}, ms...).Err()
		}
		if err == redis.Nil {
			err = nil
		}
		return true, err
	}))
}

// drainPostgres claims 100 messages with SKIP LOCKED and deletes them in one statement.
func drainPostgres(t testing.TB, url string, count int) float64 {
	ctx := t.Context()
	pool, err := pgxpool.New(ctx, url+"&pool_max_conns=16")
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	for _, sql := range []string{
		`CREATE TABLE plain (id bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY, run_at timestamptz NOT NULL DEFAULT now(), state text NOT NULL DEFAULT 'ready', payload bytea NOT NULL)`,
		`CREATE INDEX plain_ready ON plain (run_at, id) WHERE state = 'ready'`,
		fmt.Sprintf(`INSERT INTO plain (payload) SELECT convert_to(repeat('x', %d), 'UTF8') FROM generate_series(1, %d)`, drainBytes, count),
		`ANALYZE plain`, `CHECKPOINT`,
	} {
		if _, err := pool.Exec(ctx, sql); err != nil {
			t.Fatal(err)
		}
	}
	took := together(t, drainWorkers, func(ctx context.Context, _ int) (bool, error) { return claimAndDelete(ctx, pool) })
	if _, err := pool.Exec(ctx, "DROP TABLE plain"); err != nil {
		t.Error(err)
	}
	return perSecond(count, took)
}

func claimAndDelete(ctx context.Context, pool *pgxpool.Pool) (more bool, err error) {
	rows, err := pool.Query(ctx, `WITH due AS MATERIALIZED (
	SELECT id FROM plain WHERE state = 'ready' AND run_at <= now() ORDER BY run_at, id LIMIT 100 FOR UPDATE SKIP LOCKED
) UPDATE plain p SET state = 'running' FROM due WHERE p.id = due.id RETURNING p.id, p.payload`)
	if err != nil {
		return false, err
	}
	var id int64
	var payload []byte
	var ids []int64
	_, err = pgx.ForEachRow(rows, []any{&id, &payload}, func() error {
		ids = append(ids, id)
		return nil
	})
	if err != nil || len(ids) == 0 {
		return false, err
	}
	_, err = pool.Exec(ctx, "DELETE FROM plain WHERE id = ANY ($1) AND state = 'running'", ids)
	return true, err
}

// drainSQS receives and deletes batches of 10 in four loops.
func drainSQS(t testing.TB, url string, count int) float64 {
	ctx := t.Context()
	cfg, err := config.LoadDefaultConfig(ctx, config.WithRegion("eu-central-1"))
	if err != nil {
		t.Fatal(err)
	}
	c := sqs.NewFromConfig(cfg, func(o *sqs.Options) { o.BaseEndpoint = aws.String(url) })
	made, err := c.CreateQueue(ctx, &sqs.CreateQueueInput{QueueName: aws.String("plain")})
	if err != nil {
		t.Fatal(err)
	}
	body := string(bytes.Repeat([]byte("x"), drainBytes))
	for n := 0; n < count; n += 10 {
		in := &sqs.SendMessageBatchInput{QueueUrl: made.QueueUrl}
		for i := range min(10, count-n) {
			in.Entries = append(in.Entries, types.SendMessageBatchRequestEntry{Id: aws.String(string(rune('0' + i))), MessageBody: aws.String(body)})
		}
		if _, err := c.SendMessageBatch(ctx, in); err != nil {
			t.Fatal(err)
		}
	}
	var left atomic.Int64
	left.Store(int64(count))
	took := together(t, 4, func(ctx context.Context, _ int) (bool, error) {
		out, err := c.ReceiveMessage(ctx, &sqs.ReceiveMessageInput{QueueUrl: made.QueueUrl, MaxNumberOfMessages: 10,
			MessageAttributeNames: []string{"All"}, MessageSystemAttributeNames: []types.MessageSystemAttributeName{types.MessageSystemAttributeNameAll}})
		if err != nil || len(out.Messages) == 0 {
			return left.Load() > 0, err
		}
		in := &sqs.DeleteMessageBatchInput{QueueUrl: made.QueueUrl}
		for i, m := range out.Messages {
			in.Entries = append(in.Entries, types.DeleteMessageBatchRequestEntry{Id: aws.String(string(rune('0' + i))), ReceiptHandle: m.ReceiptHandle})
		}
		_, err = c.DeleteMessageBatch(ctx, in)
		return left.Add(-int64(len(out.Messages))) > 0, err
	})
	if _, err := c.DeleteQueue(ctx, &sqs.DeleteQueueInput{QueueUrl: made.QueueUrl}); err != nil {
		t.Error(err)
	}
	return perSecond(count, took)
}

// drainCloudflare pulls and acknowledges batches of 100 in four loops.
func drainCloudflare(t testing.TB, s *cftest.Server, count int) float64 {
	service := queues.NewQueueService(option.WithBaseURL(s.URL), option.WithAPIToken(cftest.Token))
	name := fmt.Sprintf("plain-%d", time.Now().UnixNano())
	id := s.Add(cftest.Queue{Name: name, Consumer: "http_pull"})
	for range count {
		s.Inject(name, "bytes", bytes.Repeat([]byte("x"), drainBytes))
	}
	var left atomic.Int64
	left.Store(int64(count))
	return perSecond(count, together(t, 4, func(ctx context.Context, _ int) (bool, error) {
		var pull queues.MessagePullParams
		pull.AccountID.Value = cftest.Account
		pull.BatchSize.Value, pull.BatchSize.Present = 100, true
		got, err := service.Messages.Pull(ctx, id, pull)
		if err != nil || len(got.Messages) == 0 {
			return left.Load() > 0, err
		}
		var ack queues.MessageAckParams
		ack.AccountID.Value = cftest.Account
		for _, m := range got.Messages {
			var a queues.MessageAckParamsAck
			a.LeaseID.Value, a.LeaseID.Present = m.LeaseID, true
			ack.Acks.Value, ack.Acks.Present = append(ack.Acks.Value, a), true
		}
		_, err = service.Messages.Ack(ctx, id, ack)
		return left.Add(-int64(len(got.Messages))) > 0, err
	}))
}
