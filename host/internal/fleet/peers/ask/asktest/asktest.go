// Package asktest gives tests other hosts to ask. The hosts are stand-ins that share a bucket of the memory driver.
// Use it inside a synctest bubble, because hosts poll the bucket and wait for silent hosts.
package asktest

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/memdriver"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/fleet/peers/ask"
	"github.com/guesthand/guesthand/host/internal/store/membership"
)

// Host answers the questions for one stand-in. If it returns an error, the host counts as silent.
type Host func(ask.Question) (any, error)

// Answers returns a host that gives the same answer to every question.
func Answers(answer any) Host { return func(ask.Question) (any, error) { return answer, nil } }

// Silent is a host that answers no question.
func Silent(ask.Question) (any, error) { return nil, errors.New("this host is silent") }

// Config returns a configuration with the queues "q" and "r" at the broker "b", which several hosts can share.
func Config() *config.Config {
	return &config.Config{
		Brokers: map[string]config.Broker{"b": {Kind: &drivers.Kind{Values: true}}},
		Queues:  map[string]config.Queue{"q": {Name: "q", Broker: "b"}, "r": {Name: "r", Broker: "b"}},
	}
}

// Peers starts the hosts at the broker "b" of c, and returns the means to ask them.
func Peers(t *testing.T, c *config.Config, hosts map[string]Host) ask.Peers {
	t.Helper()
	return ask.Peers{Config: func() *config.Config { return c }, Fleets: map[string]*membership.Fleet{"b": Fleet(t, Bucket(t), hosts)}}
}

// SwapBucket is a bucket with compare-and-swap, as a fleet needs it.
type SwapBucket interface {
	drivers.Bucket
	drivers.Replacer
}

// Bucket returns the hosts' bucket at a new memory broker.
func Bucket(t *testing.T) SwapBucket {
	t.Helper()
	broker, err := memdriver.Open(t.Context(), memdriver.Options{})
	if err != nil {
		t.Fatalf("opening the broker: %v", err)
	}
	t.Cleanup(func() {
		if err := broker.Close(context.Background()); err != nil {
			t.Errorf("closing the broker: %v", err)
		}
	})
	bucket, err := broker.OpenBucket(t.Context(), drivers.BucketOptions{Name: membership.Bucket})
	if err != nil {
		t.Fatalf("opening the bucket: %v", err)
	}
	return bucket.(SwapBucket)
}

// Fleet starts the hosts on a bucket, by their names, and returns the fleet of one more host that only asks.
func Fleet(t *testing.T, bucket SwapBucket, hosts map[string]Host) *membership.Fleet {
	join := func(name string, host Host) *membership.Fleet {
		return membership.New(membership.Options{Bucket: bucket, ID: name, Name: name, Logger: slog.New(slog.DiscardHandler),
			Entry:   func() any { return map[string]string{"version": "announced"} },
			Changed: func(json.RawMessage) error { return nil },
			Answer: func(_ context.Context, text json.RawMessage) (any, error) {
				var q ask.Question
				if err := json.Unmarshal(text, &q); err != nil {
					return nil, err
				}
				return host(q)
			}})
	}
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	for name, host := range hosts {
		running.Go(func() { join(name, host).Run(t.Context()) })
		synctest.Wait()
	}
	return join("self", Silent)
}
