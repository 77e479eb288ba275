//go:build wasip1

// A handler that is written for a worker process. TestWorkerApplications describes it.
package main

import (
	"context"
	"database/sql"
	"encoding/json"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/getsentry/sentry-go"
	"github.com/lib/pq"
	"github.com/redis/go-redis/v9"

	guesthand "github.com/guesthand/guesthand/abi/guest/go"
	_ "github.com/guesthand/guesthand/abi/guest/go/guestdb"
	_ "github.com/guesthand/guesthand/abi/guest/go/guesthttp"
	_ "github.com/guesthand/guesthand/abi/guest/go/guestnet"
)

var (
	ctx   = context.Background()
	db    = must(sql.Open("postgres", "postgres://main"))
	cache = redis.NewClient(must(redis.ParseURL(os.Getenv("REDIS_URL"))))

	mu                 sync.Mutex
	events             []int64
	flushes, uncounted atomic.Int64
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func main() {}

func init() {
	must(0, sentry.Init(sentry.ClientOptions{}))
	must(db.Exec("INSERT INTO starts VALUES ($1)", must(cache.Ping(ctx).Result())))
	go every(100*time.Millisecond, flush)
	go every(30*time.Minute, func() { must(cache.IncrBy(ctx, "counted", uncounted.Swap(0)).Result()) })
	guesthand.OnStop(func() {
		go func() { // the stop must wait for this
			time.Sleep(500 * time.Millisecond)
			must(db.Exec("INSERT INTO stops VALUES (1)"))
		}()
	})
}

func every(d time.Duration, f func()) {
	for range time.Tick(d) {
		f()
	}
}

func flush() {
	mu.Lock()
	defer mu.Unlock()
	if len(events) > 0 {
		must(db.Exec("INSERT INTO events SELECT unnest($1::int[])", pq.Array(events)))
	}
	events = nil
	flushes.Add(1)
}

//go:wasmexport handle
func export() int64 { return guesthand.Run(handle) }

func handle(m *guesthand.Message) error {
	var job struct{ N int64 }
	must(0, json.Unmarshal(m.Payload(), &job))
	must(cache.Incr(ctx, "runs").Result())
	must(db.Exec("INSERT INTO work VALUES ($1)", job.N))
	mu.Lock()
	events = append(events, job.N)
	mu.Unlock()
	uncounted.Add(1)
	if job.N >= 0 {
		return nil
	}
	for seen := flushes.Load(); flushes.Load() < seen+2; {
		time.Sleep(20 * time.Millisecond)
	}
	var child sync.WaitGroup
	child.Go(func() { must(db.Exec("INSERT INTO work VALUES ($1)", job.N)) })
	child.Wait()
	sentry.CaptureMessage("a negative number")
	panic("rolled back")
}
