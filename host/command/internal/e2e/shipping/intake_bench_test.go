package shipping_test

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/guesthand/guesthand/abi/guest/go/client"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/host/command/internal/cli"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/config"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
	"github.com/guesthand/guesthand/host/internal/features/schedules"
	"github.com/guesthand/guesthand/host/internal/features/webhooks"
	"github.com/guesthand/guesthand/host/internal/fleet/runlog"
)

func BenchmarkIntake(b *testing.B) {
	for _, broker := range []string{"embedded", "redis", "postgres"} {
		b.Run("webhook/"+broker, func(b *testing.B) { benchWebhook(b, broker, 0) })
		b.Run("webhook/million/"+broker, func(b *testing.B) { benchWebhook(b, broker, 1_000_000) })
	}
	for _, broker := range []string{"embedded", "redis", "postgres"} {
		b.Run("schedules/"+broker, func(b *testing.B) { benchSchedules(b, broker) })
	}
	b.Run("try", benchTry)
}

func intakeHost(b *testing.B, broker, more string, prepare ...func(*sitetest.Site)) (s *sitetest.Site, url string) {
	address := drivertest.FreeAddress(b)
	s = sitetest.New(b, sitetest.EveryBroker[broker].Start(b)+fmt.Sprintf("[queues.q]\nbroker = 'b'\n[admin]\nlisten = %q\ntoken = 'file:key'\n", address)+more)
	s.Write("key", intakeKey)
	for _, f := range prepare {
		f(s)
	}
	s.Start()
	return s, "http://" + address
}

// rememberEvents writes records into the store as a host does.
func rememberEvents(s *sitetest.Site, n int) {
	ctx, check := s.T.Context(), func(err error) {
		if err != nil {
			s.T.Fatal(err)
		}
	}
	c, err := config.Load(filepath.Join(s.Dir, "config.toml"), cli.StandardKinds)
	check(err)
	d, err := c.Brokers["b"].Kind.Open(ctx, c.Brokers["b"].Settings, drivers.OpenOptions{Logger: slog.New(slog.DiscardHandler)})
	check(err)
	defer d.Close(ctx)
	bucket, err := d.(drivers.KeyValue).OpenBucket(ctx, webhooks.Bucket)
	check(err)
	var writing errgroup.Group
	began := time.Now()
	bulk, isBulk := bucket.(drivers.BulkWriter)
	if writing.SetLimit(64); isBulk { // such writes wait for each other
		writing.SetLimit(1)
	}
	for from := 0; from < n; from += 1000 {
		writing.Go(func() (err error) {
			writes := make([]drivers.BucketWrite, 1000)
			for i := range writes {
				writes[i] = drivers.BucketWrite{Key: fmt.Appendf(nil, "webhook/w/%.16x", sha256.Sum256(fmt.Append(nil, from+i))), TTL: time.Hour,
					Value: fmt.Appendf(nil, `{"id":"evt_%024d","counter":"ABCDEFGHIJKL","count":1}`, from+i)}
			}
			if isBulk {
				return cmp.Or(bulk.WriteMany(ctx, writes)...)
			}
			for _, w := range writes {
				err = cmp.Or(err, bucket.Put(ctx, w.Key, w.Value, w.TTL))
			}
			return err
		})
	}
	check(writing.Wait())
	s.T.Logf("wrote %d records in %s", n, time.Since(began))
}

const intakeKey = "sixteen-or-more-random-characters"

func cpuOf(s *sitetest.Site, f func()) float64 {
	before := s.Metric("process_cpu_seconds_total")
	f()
	return s.Metric("process_cpu_seconds_total") - before
}

// benchWebhook posts events of Stripe with 2 KiB in turns as webhooks, and as sends with an idempotency key.
func benchWebhook(b *testing.B, broker string, remembered int) {
	s, url := intakeHost(b, broker, "[webhooks.w]\nqueue = 'q'\njob = 'job'\nverify = 'stripe'\nsecret = 'file:key'\nrate = '1000000/s'\n",
		func(s *sitetest.Site) {
			rememberEvents(s, remembered)
		})
	s.Must("pause", "q")
	events := 0
	post := func(path string) (seconds, cpu float64) {
		cpu = cpuOf(s, func() {
			seconds = timeOf(func() {
				for range 1000 {
					events++
					id, now := fmt.Sprint("evt_", events), strconv.FormatInt(time.Now().Unix(), 10)
					body := `{"id":"` + id + `","data":{` + strings.Repeat(`"description":"a line of an invoice",`, 54) + `"n":1},"type":"invoice.paid"}`
					mac := hmac.New(sha256.New, []byte(intakeKey))
					mac.Write([]byte(now + "." + body))
					r, _ := http.NewRequest(http.MethodPost, url+path, strings.NewReader(body))
					r.Header = http.Header{"Authorization": {"Bearer " + intakeKey}, "Idempotency-Key": {id},
						"Stripe-Signature": {fmt.Sprintf("t=%s,v1=%x", now, mac.Sum(nil))}}
					res, err := http.DefaultClient.Do(r)
					if err != nil || res.StatusCode >= 300 {
						b.Fatal(res, err)
					}
					io.Copy(io.Discard, res.Body)
					res.Body.Close()
				}
			})
		})
		return seconds, cpu
	}
	var times []float64
	var hookCPU, sendCPU float64
	for b.Loop() {
		send, a := post("/v1/queues/q/jobs/job")
		hook, c := post("/webhooks/w")
		times, sendCPU, hookCPU = append(times, hook/send), sendCPU+a, hookCPU+c
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(median(times), "times-the-time")
	b.ReportMetric(hookCPU/sendCPU, "times-the-cpu")
}

// benchSchedules measures 10,000 idle schedules for 20 seconds. Then 100 of them are due each second, for 20 seconds.
func benchSchedules(b *testing.B, broker string) {
	const period = 20 * time.Second
	s, _ := intakeHost(b, broker, "")
	s.Must("pause", "q")
	idle := func() float64 { return 100 * cpuOf(s, func() { time.Sleep(period) }) / period.Seconds() }
	set := func(n int, every string) {
		for i := range n {
			d := schedules.Definition{Every: every, Queue: "q", Job: "job"}
			if err := s.Client().StoredSchedules().Call(b.Context(), http.MethodPut, fmt.Sprint("s", i), "", d, &schedules.Detail{}); err != nil {
				b.Fatal(err)
			}
		}
	}
	without := idle()
	b.ReportMetric(timeOf(func() { set(10_000, "10000d") })/10, "ms-to-set")
	b.ReportMetric(idle()-without, "percent-idle")
	set(100, "1s")
	time.Sleep(period)
	set(100, "10000d")
	s.Write("job.js", `export default (m) => console.log("late", m.enqueuedAt - new Date(m.header("Schedule-Time")))`)
	s.Must("deploy", "job.js")
	s.Must("resume", "q")
	hosttest.Eventually(b, sitetest.Patience, "the runs", func() bool { return s.Drained("q") })
	var late []float64
	for _, line := range sitetest.Lines[runlog.Line](b, s.Must("logs", "job", "-n", "10000", "--json")) {
		ms, err := strconv.ParseFloat(strings.TrimPrefix(line.Text, "late "), 64)
		if err != nil {
			b.Fatal(err)
		}
		late = append(late, ms/1000)
	}
	if len(late) < 1900 {
		b.Fatalf("only %d messages", len(late))
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(slices.Max(late), "s-latest")
}

// benchTry tries a new script in each round: through the API, and with the command, which builds it first.
func benchTry(b *testing.B) {
	s, url := intakeHost(b, "embedded", "deploy = true\n[store]\nhandlers = true\nkey = 'file:key'\n[plans.basic]\n")
	c, err := client.New(client.Options{URLs: []string{url}, Token: intakeKey})
	if err != nil {
		b.Fatal(err)
	}
	buildScript(s, 0)
	s.Must("deploy", "job.wasm", "--plan", "basic")
	var calls, commands []float64
	for b.Loop() {
		buildScript(s, 2*len(calls)+1)
		module, err := os.ReadFile(filepath.Join(s.Dir, "job.wasm"))
		calls = append(calls, timeOf(func() { _, err = c.Try(b.Context(), "job", client.Draft{Upload: client.Upload{Module: module}}) }))
		if err != nil {
			b.Fatal(err)
		}
		s.Write("job.js", fmt.Sprintf("export default () => %d", len(calls)))
		commands = append(commands, timeOf(func() { s.Must("try", "job", "job.js") }))
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(median(calls), "s-call")
	b.ReportMetric(median(commands), "s-command")
}
