package main

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/guesthand/guesthand/drivers/rabbitdriver/rabbittest"
)

// rabbit is the RabbitMQ node that all tests share, because a start takes several seconds of processor time.
var rabbit struct {
	once   sync.Once
	node   *rabbittest.Node
	err    error
	vhosts atomic.Int32
}

// rabbitURL returns the URL of a new virtual host. It skips the test if RabbitMQ is not installed.
func rabbitURL(t testing.TB) string {
	t.Helper()
	if _, err := rabbittest.Find(); err != nil {
		t.Skip(err)
	}
	rabbit.once.Do(func() { rabbit.node, rabbit.err = rabbittest.New(rabbittest.Options{}) })
	if rabbit.err != nil {
		t.Fatal(rabbit.err)
	}
	vhost := fmt.Sprint("test", rabbit.vhosts.Add(1))
	for _, args := range [][]string{{"add_vhost", vhost}, {"set_permissions", "-p", vhost, "guest", ".*", ".*", ".*"}} {
		if err := rabbit.node.Ctl(t.Context(), args...); err != nil {
			t.Fatal(err)
		}
	}
	return rabbit.node.URL + vhost
}

// removeRabbit ends the node, if a test has started it.
func removeRabbit() error {
	if rabbit.node == nil {
		return nil
	}
	return rabbit.node.Remove()
}
