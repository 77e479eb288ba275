package sitetest

import (
	"fmt"
	"sync"
	"testing"

	"github.com/guesthand/guesthand/drivers/rabbitdriver/rabbittest"
)

// rabbit is the RabbitMQ node that all tests share, because a start takes several seconds of processor time.
var rabbit struct {
	once sync.Once
	node *rabbittest.Node
	err  error

	mu     sync.Mutex
	vhosts int // how many were given to tests
}

// addVhosts creates the virtual hosts with a range of numbers. One call of rabbitmqctl makes many, because each call
// starts an Erlang machine.
const addVhosts = `[begin
	V = <<"test", (integer_to_binary(N))/binary>>,
	ok = rabbit_vhost:add(V, <<"guest">>),
	ok = rabbit_auth_backend_internal:set_permissions(<<"guest">>, V, <<".*">>, <<".*">>, <<".*">>, <<"guest">>)
end || N <- lists:seq(%d, %d)].`

// RabbitURL returns the URL of a new virtual host. It skips the test if RabbitMQ is not installed.
func RabbitURL(t testing.TB) string {
	t.Helper()
	if _, err := rabbittest.Find(); err != nil {
		t.Skip(err)
	}
	rabbit.once.Do(func() { rabbit.node, rabbit.err = rabbittest.New(rabbittest.Options{}) })
	if rabbit.err != nil {
		t.Fatal(rabbit.err)
	}
	rabbit.mu.Lock()
	defer rabbit.mu.Unlock()
	const batch = 8
	if rabbit.vhosts%batch == 0 {
		if err := rabbit.node.Ctl(t.Context(), "eval", fmt.Sprintf(addVhosts, rabbit.vhosts+1, rabbit.vhosts+batch)); err != nil {
			t.Fatal(err)
		}
	}
	rabbit.vhosts++
	return fmt.Sprint(rabbit.node.URL, "test", rabbit.vhosts)
}

// removeRabbit ends the node, if a test has started it.
func removeRabbit() error {
	if rabbit.node == nil {
		return nil
	}
	return rabbit.node.Remove()
}
