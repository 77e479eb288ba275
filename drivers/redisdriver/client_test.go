package redisdriver_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/redisdriver"
	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
)

// The driver names its connections if it may, and works without the commands that hosted servers often lack.
func TestWithoutClientCommand(t *testing.T) {
	t.Parallel()
	for name, config := range map[string][]string{
		"allowed":   nil,
		"missing":   {`rename-command CLIENT ""`, `rename-command HELLO ""`, `rename-command CONFIG ""`},
		"forbidden": {"user default on nopass ~* &* +@all -client"},
	} {
		t.Run(name, func(t *testing.T) {
			s := redistest.Start(t, config...)
			q := worker(t, s, redisdriver.Options{Name: "ours"}, drivers.QueueOptions{})
			send(t, q, drivers.Message{ID: "m"})
			settle(t, q, drivers.Ack, receive(t, q, 1)...)
			if config != nil {
				return
			}
			if list := raw(t, client(t, s), "client", "list").(string); !strings.Contains(list, " name=ours ") {
				t.Errorf("no connection has the name:\n%s", list)
			}
		})
	}
}
