// Package listbench_test measures what a page of a list costs in a long queue, on each broker that is a server.
package listbench_test

import (
	"context"
	"flag"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/natsdriver"
	"github.com/guesthand/guesthand/drivers/natsdriver/natstest"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/loopbacktest"
)

func TestMain(m *testing.M) { os.Exit(loopbacktest.Confine(m).Run()) }

var long = flag.Int("messages", 1_000_000, "the length of the long queue")

const (
	short    = 1000
	pageSize = 100
)

// BenchmarkPage reports the time of a page in a long queue, divided by that in a short one: for the first page, and for a page
// in the middle. Run it with -benchtime 1x.
func BenchmarkPage(b *testing.B) {
	for name, open := range map[string]func(*testing.B) (drivers.Driver, error){
		"nats": func(b *testing.B) (drivers.Driver, error) {
			return natsdriver.Open(b.Context(), natsdriver.Options{URL: natstest.Start(b).URL})
		},
		"redis": func(b *testing.B) (drivers.Driver, error) {
			return redisdriver.Open(b.Context(), redisdriver.Options{URL: redistest.Start(b).URL})
		},
		"postgres": func(b *testing.B) (drivers.Driver, error) {
			return pgdriver.Open(b.Context(), pgdriver.Options{URL: pgtest.Start(b).URL})
		},
	} {
		for state, delayed := range map[string]bool{"waiting": false, "delayed": true} {
			b.Run(name+"/"+state, func(b *testing.B) {
				d, err := open(b)
				if err != nil {
					b.Fatal(err)
				}
				defer queuetest.Close(b, d)
				few := filled(b, d, "short", short, delayed)
				many := filled(b, d, "long", *long, delayed)
				first := drivers.ListOptions{Delayed: delayed, Limit: pageSize}
				deep := first
				for range *long / 2 / drivers.MaxListed {
					deep.After = page(b, many, drivers.ListOptions{Delayed: delayed, After: deep.After}).Next
				}
				var base, firsts, deeps []float64
				for range 31 { // in turns, so that the load of the machine affects all alike
					base = append(base, milliseconds(b, few, first))
					firsts = append(firsts, milliseconds(b, many, first))
					deeps = append(deeps, milliseconds(b, many, deep))
				}
				b.ReportMetric(0, "ns/op")
				b.ReportMetric(median(base), "ms/page")
				b.ReportMetric(median(firsts)/median(base), "first/short")
				b.ReportMetric(median(deeps)/median(base), "deep/short")
			})
		}
	}
}

func filled(b *testing.B, d drivers.Driver, name string, n int, delayed bool) drivers.Lister {
	q := queuetest.Open(b, d, drivers.QueueOptions{Name: name, Create: true, SendOnly: true})
	m := drivers.Message{Job: "job", Payload: []byte(`{"order":4711}`)}
	if delayed {
		m.NotBefore = time.Now().Add(time.Hour)
	}
	for range n / short {
		queuetest.Send(b, q, slices.Repeat([]drivers.Message{m}, short)...)
	}
	return q.(drivers.Lister)
}

func page(b *testing.B, l drivers.Lister, o drivers.ListOptions) drivers.Page {
	ctx, cancel := context.WithTimeout(b.Context(), queuetest.Patience)
	defer cancel()
	page, err := l.ListWaiting(ctx, o)
	if err != nil || len(page.Messages) < pageSize {
		b.Fatalf("ListWaiting() = %d messages, %v; want a full page", len(page.Messages), err)
	}
	return page
}

func milliseconds(b *testing.B, l drivers.Lister, o drivers.ListOptions) float64 {
	began := time.Now()
	page(b, l, o)
	return time.Since(began).Seconds() * 1000
}

func median(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
