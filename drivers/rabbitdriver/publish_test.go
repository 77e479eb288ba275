package rabbitdriver_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/rabbitdriver"
)

// A full queue refuses a message at once. The messages around it are confirmed later, with one answer for all of
// them. If that answer counted for the refused message too, its original would be acknowledged and lost.
func TestRefusedAmongConfirmed(t *testing.T) {
	t.Parallel()
	n := plain.get(t)
	full := "full-" + queueName(t)
	if _, err := channel(t, n.URL).QueueDeclare(full, true, false, false, false,
		amqp.Table{"x-queue-type": "classic", "x-max-length": 0, "x-overflow": "reject-publish"}); err != nil {
		t.Fatal(err)
	}
	q := openQueue(t, opened(t, n.URL, rabbitdriver.Options{}),
		drivers.QueueOptions{Create: true, Names: map[string]string{"dead_queue": full}})
	const total = 200
	for i := range total {
		send(t, q, drivers.Message{ID: fmt.Sprint("m", i), Job: "job"})
	}
	var ss []drivers.Settlement
	for i, d := range take(t, q, total) {
		s := retry(d, 0)
		if i%10 == 5 {
			s.Verdict, s.Death = drivers.Dead, &drivers.Death{Reason: "test", Time: time.Now()}
		}
		ss = append(ss, s)
	}
	for i, err := range queuetest.SettleResults(t, q, ss...) {
		refused := err != nil && strings.Contains(err.Error(), "the broker refused the message")
		if dead := ss[i].Verdict == drivers.Dead; dead && !refused || !dead && err != nil {
			t.Errorf("%s of %s: got %v, want a refusal for dead letters only", ss[i].Verdict, ss[i].Delivery.ID, err)
		}
	}
}
