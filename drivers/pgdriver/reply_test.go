package pgdriver_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/drivertest"
	"github.com/guesthand/guesthand/drivers/pgdriver"
	"github.com/guesthand/guesthand/drivers/pgdriver/pgtest"
)

func TestReplies(t *testing.T) {
	t.Parallel()
	s := pgtest.Shared(t)
	for name, o := range map[string]pgdriver.Options{
		"Notified":   {},
		"Polling":    {NoListen: true},
		"LongSchema": {Schema: strings.Repeat("s", 63)},
	} {
		t.Run(name, func(t *testing.T) {
			drivertest.RunReplies(t, func(t *testing.T) drivers.Driver {
				d := open(t, s, o)
				t.Cleanup(func() { closeAll(t, d) })
				return d
			})
		})
	}
}
