package redisdriver_test

import (
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

func TestReplies(t *testing.T) {
	t.Parallel()
	s := redistest.Start(t)
	drivertest.RunReplies(t, func(t *testing.T) drivers.Driver {
		d := open(t, s, redisdriver.Options{})
		t.Cleanup(func() { closeAll(t, d) })
		return d
	})
}
