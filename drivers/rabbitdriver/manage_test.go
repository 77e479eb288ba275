package rabbitdriver

import (
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// SharedURL returns the address of a node that tests share. TestMain sets it.
var SharedURL func(testing.TB) string

// A Receive may begin just before the manager cancels the consumers whose credit it relies on. The manager must
// then check the queue again, or Receive waits for ever.
func TestCancelledUnderReceive(t *testing.T) {
	t.Parallel()
	d, err := Open(t.Context(), Options{URL: SharedURL(t)})
	if err != nil {
		t.Fatal(err)
	}
	defer d.Close(t.Context())
	opened, err := d.OpenQueue(t.Context(), drivers.QueueOptions{Name: "cancelled", Create: true})
	if err != nil {
		t.Fatal(err)
	}
	q := opened.(*queue)
	got := make(chan error, 1)
	go func() {
		_, err := q.Receive(t.Context(), 1)
		got <- err
	}()
	credit := func() (n int) {
		if in := q.intake(); in != nil {
			in.mu.Lock()
			defer in.mu.Unlock()
			n = in.credit()
		}
		return n
	}
	for credit() == 0 {
		time.Sleep(time.Millisecond)
	}
	again := q.adjust(q.intake(), 0)
	for credit() > 0 { // too little time without a message
		time.Sleep(again)
		again = q.adjust(q.intake(), 0)
	}
	if again <= 0 {
		t.Error("the manager does not check the queue again")
	}
	q.wake() // as the manager does after that time
	if err := opened.Send(t.Context(), []drivers.Message{{ID: "m", Job: "job"}})[0].Err; err != nil {
		t.Fatal(err)
	}
	if err := <-got; err != nil {
		t.Error(err)
	}
}

// Messages that could not be given back are received next, unless they already have a copy.
func TestUntake(t *testing.T) {
	in := &intake{q: &queue{arrived: make(chan struct{}, 1)}, base: 5,
		slots: []slot{{state: slotOpen}, {state: slotDone}, {state: slotOpen}}}
	as := make([]arrival, 4)
	for i := range as {
		as[i] = arrival{m: amqp.Delivery{DeliveryTag: uint64(4 + i)}}
	}
	in.returnToBuffer(as)
	if len(in.buf) != 2 || in.buf[0].m.DeliveryTag != 5 || in.buf[1].m.DeliveryTag != 7 {
		t.Errorf("buffer %+v", in.buf)
	}
	select {
	case <-in.q.arrived:
	default:
		t.Error("a Receive that waits is not told")
	}
}

// A host with many long runs asks for one message whenever a slot becomes free. It must not take hundreds: it would
// keep them from other hosts, and then move them to the end of the queue.
func TestFewFreeSlotsOfMany(t *testing.T) {
	t.Parallel()
	const slots = 300
	d, err := Open(t.Context(), Options{URL: SharedURL(t)})
	if err != nil {
		t.Fatal(err)
	}
	defer queuetest.Close(t, d)
	q := queuetest.Open(t, d, drivers.QueueOptions{Name: "few-slots", Lease: time.Hour}).(*queue)
	queuetest.Send(t, q, make([]drivers.Message, 4*slots)...)
	queuetest.Take(t, q, slots)
	for taken := slots + 1; taken <= slots+3*maxConsumers; taken++ {
		queuetest.Take(t, q, 1)
		in := q.intake()
		in.mu.Lock()
		held := in.open + in.credit()
		in.mu.Unlock()
		if held > taken+maxConsumers {
			t.Fatalf("asked the broker for %d messages, but only %d were wanted", held, taken)
		}
	}
}
