package featuretest

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/guesthand/guesthand/host/internal/store/membership"
)

// Pretend joins the hosts in a bubble as a host of another version would. It announces entry, which is JSON, and answers no question.
func (s *Site) Pretend(name, entry string) (leave func()) {
	s.T.Helper()
	f := membership.New(membership.Options{Bucket: s.Bucket(membership.Bucket), ID: name, Name: name, Logger: slog.New(slog.DiscardHandler),
		Entry: func() any { return json.RawMessage(entry) },
		Answer: func(context.Context, json.RawMessage) (any, error) {
			return nil, errors.New("this host answers no question")
		},
		Changed: func(json.RawMessage) error { return nil }})
	ctx, stop := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { f.Run(ctx) })
	leave = func() {
		stop()
		running.Wait()
	}
	s.T.Cleanup(leave)
	s.Pass(time.Second)
	return leave
}
