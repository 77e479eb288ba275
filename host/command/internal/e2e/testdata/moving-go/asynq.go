package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/http"
	"os"
	"time"

	"github.com/hibiken/asynq"
)

const typeStep = "Asynq:step"

var (
	redis     = must(asynq.ParseRedisURI(os.Getenv("REDIS_URL")))
	tasks     = asynq.NewClient(redis)
	inspector = asynq.NewInspector(redis)
	errBusy   = errors.New("busy")
)

func startAsynq() *asynq.Server {
	server := asynq.NewServer(redis, asynq.Config{
		Concurrency:              1,
		Queues:                   map[string]int{"default": 1, "Mail:Bulk": 1},
		DelayedTaskCheckInterval: 100 * time.Millisecond,
		BaseContext:              func() context.Context { return context.WithValue(context.Background(), tenantKey{}, "acme") },
		IsFailure:                func(err error) bool { return !errors.Is(err, errBusy) },
		RetryDelayFunc:           func(int, error, *asynq.Task) time.Duration { return 0 },
		ErrorHandler: asynq.ErrorHandlerFunc(func(_ context.Context, t *asynq.Task, err error) {
			note("asynq error in", string(t.Payload()), err)
		}),
	})
	mux := asynq.NewServeMux()
	mux.HandleFunc(typeStep, step)
	check(server.Start(mux))
	return server
}

func enqueue(do string, options ...asynq.Option) error {
	_, err := tasks.Enqueue(asynq.NewTaskWithHeaders(typeStep, []byte(do), map[string]string{"key": "ü"}), options...)
	return err
}

func step(ctx context.Context, t *asynq.Task) error {
	id, _ := asynq.GetTaskID(ctx)
	queue, _ := asynq.GetQueueName(ctx)
	retried, _ := asynq.GetRetryCount(ctx)
	limit, _ := asynq.GetMaxRetry(ctx)
	last := must(inspector.GetTaskInfo(queue, id)).LastErr
	note("asynq", string(t.Payload()), queue, retried, limit, t.Headers()["key"], last, ctx.Value(tenantKey{}))
	switch string(t.Payload()) {
	case "all":
		for _, do := range []string{"fail", "skip", "revoke", "busy", "request"} {
			check(enqueue(do, asynq.MaxRetry(1)))
		}
		check(enqueue("expired", asynq.Deadline(time.Unix(1, 0)), asynq.MaxRetry(0)))
		check(enqueue("tomorrow", asynq.Queue("Mail:Bulk"), asynq.ProcessIn(24*time.Hour)))
		for range 2 {
			note("asynq unique:", enqueue("once", asynq.Unique(time.Hour)))
			note("asynq id:", enqueue("named", asynq.TaskID("order:7"), asynq.Queue("Mail:Bulk")))
		}
	case "fail":
		note("asynq id in a retry:", enqueue("after a failure", asynq.TaskID("kept"), asynq.Retention(time.Hour)))
		return errors.New("no luck")
	case "skip":
		return fmt.Errorf("gone: %w", asynq.SkipRetry)
	case "revoke":
		return asynq.RevokeTask
	case "busy":
		if last == "" {
			return errBusy
		}
	case "named":
		note("asynq has the id", id)
		return enqueue("successor")
	case "successor":
		note("asynq id after its task:", enqueue("renamed", asynq.TaskID("order:7"), asynq.Queue("Mail:Bulk")))
	case "request":
		note("asynq got", request(net.IP.IsMulticast), "and", request(net.IP.IsLoopback))
	case "output":
		must(t.ResultWriter().Write([]byte("42")))
	case "delete":
		log.Print(inspector.DeleteTask(queue, "other"))
	case "group":
		log.Print(enqueue("item", asynq.Group("digest")))
	case "elsewhere":
		log.Print(enqueue("item", asynq.Queue(string(t.Payload()))))
	case "crash":
		check(enqueue("before a crash", asynq.TaskID("lost")))
		if retried == 0 {
			log.Fatal("crash")
		}
	}
	return nil
}

// request calls a transport directly, whose dial function checks addresses.
func request(blocked func(net.IP) bool) string {
	transport := &http.Transport{DialContext: func(_ context.Context, network, address string) (net.Conn, error) {
		if blocked(must(net.ResolveTCPAddr(network, address)).IP) {
			return nil, errors.New("blocked")
		}
		return net.Dial(network, address)
	}}
	response, err := transport.RoundTrip(must(http.NewRequest("GET", os.Getenv("SERVER"), nil)))
	if err != nil {
		return err.Error()
	}
	check(response.Body.Close())
	return response.Status
}
