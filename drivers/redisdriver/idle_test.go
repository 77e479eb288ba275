package redisdriver_test

import (
	"regexp"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/servertest"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

// A proxy forgets connections that were idle for some seconds, and closes nothing. The next send still succeeds.
func TestForgottenIdleConnection(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	c, p := client(t, s), servertest.Through(t, s.URL)
	q := worker(t, s, redisdriver.Options{URL: p.URL, NoWake: true}, drivers.QueueOptions{SendOnly: true})
	send(t, q, drivers.Message{ID: "before"})
	fresh := regexp.MustCompile(` name=guesthand .* idle=[0-4] `)
	eventually(t, "the connections are idle", func() bool { return !fresh.MatchString(raw(t, c, "client", "list").(string)) })
	p.HalfOpen()
	send(t, q, drivers.Message{ID: "after"})
	hasCounts(t, q, drivers.Counts{Depth: 2})
}
