package celery_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers/redisdriver/redistest"
	"github.com/guesthand/guesthand/host/command/internal/e2e/sitetest"
	"github.com/guesthand/guesthand/host/internal/base/hosttest"
)

func TestBesideAWorkerOnRabbitMQ(t *testing.T) {
	t.Parallel()
	broker := sitetest.RabbitURL(t)
	backend := "redis://" + redistest.Start(t).Addr
	p := build(t, sitetest.New(t, fmt.Sprintf(`
[admin]
listen = "none"
[brokers.rabbit]
driver = "rabbitmq"
url = %[1]q
[brokers.results]
driver = "redis"
url = "%[2]s/1"
[store]
broker = "results"
[queues.celery]
broker = "rabbit"
format = "celery"
handler = "tasks"
results = "results"
[queues.old]
broker = "rabbit"
format = "celery"
[handlers.tasks]
send = ["celery", "old"]
start_timeout = "5m"
config = { REDIS = %[2]q, CELERY_LEAVE = "tasks.left=old" }
`, broker, backend)), "flows", "REDIS="+backend, "BROKER="+broker)
	p.Restless("Celery's own worker takes some tasks, and ends before the host")
	host := p.Start()
	p.AwaitLoaded("tasks")
	p.expectRevoked(host)
	p.expectLeft(host)
	if got := output(t, p.python("produce.py", "flows", "chord of chains")); got != "chord of chains: SUCCESS [11, 12, 13]\n" {
		t.Errorf("a chord beside the worker of another queue: %s", got)
	}

	p.celeryWorker("celery").WaitFor(" ready.")
	hosttest.Eventually(t, 3*sitetest.Patience, "the refusal of a chord that the worker could take", func() bool {
		// RabbitMQ chooses between the host and the worker, and may give every retry to the host. So do not wait for a result.
		output(t, p.python("produce.py", "start", "chord of chains"))
		return strings.Contains(p.Must("runs", "--json"), "could take the tasks of this chord")
	})
}
