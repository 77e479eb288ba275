package rabbitdriver_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/rabbitdriver"
)

// waiting fails the test unless the broker comes to show n messages in a queue.
func waiting(t *testing.T, url, name string, n int) {
	t.Helper()
	ch := channel(t, url)
	until(t, func() error {
		state, err := ch.QueueDeclarePassive(name, true, false, false, false, nil)
		if err == nil && state.Messages != n {
			err = fmt.Errorf("queue %s has %d messages, want %d", name, state.Messages, n)
		}
		return err
	})
}

// Reading neither adds nor loses dead letters. There are more of them than the commands that a quorum queue takes at
// once, and a policy, which the driver cannot see, drops every letter that returns.
func TestManyDeadLetters(t *testing.T) {
	t.Parallel()
	const letters = 300
	n := plain.get(t)
	for _, kind := range []string{"quorum", "policy", "classic"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			o := drivers.QueueOptions{Lease: time.Hour}
			dead := "guesthand.dead." + queueName(t)
			switch kind {
			case "classic":
				o.Names = map[string]string{"type": kind}
			case "policy":
				if err := n.Ctl(t.Context(), "set_policy", queueName(t), "^"+dead+"$", `{"delivery-limit":0}`); err != nil {
					t.Fatal(err)
				}
			}
			q := openQueue(t, opened(t, n.URL, rabbitdriver.Options{}), o)
			queuetest.Bury(t, q, letters)
			waiting(t, n.URL, dead, letters)
			first := queuetest.Entries(t, q)
			if again := queuetest.Entries(t, q); len(first) != letters || !slices.Equal(first, again) {
				t.Fatalf("listed %d letters, then %d, want %d", len(first), len(again), letters)
			}
			waiting(t, n.URL, dead, letters)
			queuetest.Replay(t, q, first[:letters/3])
			for _, entry := range first[letters/3 : letters-10] {
				if err := q.(drivers.DeadLetters).DropDead(t.Context(), entry); err != nil {
					t.Fatal(err)
				}
			}
			closeAll(t, q) // at once, like a command that ends
			waiting(t, n.URL, dead, 10)
			waiting(t, n.URL, "guesthand."+queueName(t), letters/3)
		})
	}
}

// A crash may leave a letter beside its copy. They are one letter, and are replayed once.
func TestTwinLetters(t *testing.T) {
	t.Parallel()
	n := plain.get(t)
	q := openQueue(t, opened(t, n.URL, rabbitdriver.Options{}), drivers.QueueOptions{})
	dead := "guesthand.dead." + queueName(t)
	for _, entry := range []string{"a", "b", "a", "b"} {
		publish(t, n.URL, dead, amqp.Publishing{Type: "job", Headers: amqp.Table{"Guesthand-Death-Entry": entry}})
	}
	waiting(t, n.URL, dead, 4)
	queuetest.Replay(t, q, []string{"a"})
	if got := queuetest.Entries(t, q); !slices.Equal(got, []string{"b"}) {
		t.Fatalf("entries %q", got)
	}
	waiting(t, n.URL, dead, 1)
	waiting(t, n.URL, "guesthand."+queueName(t), 1)
}
