package pgdriver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/guesthand/guesthand/drivers/internal/chans"
	"github.com/guesthand/guesthand/drivers/internal/connect"
)

// notifyEvery is the shortest time between two notifications of a driver. The server commits transactions with
// NOTIFY one at a time, so many of them would slow it down.
const notifyEvery = 100 * time.Millisecond

// hints sends and receives notifications that a queue has messages or an inbox has answers. They may get lost,
// because workers and inboxes also poll.
type hints struct {
	d *Driver

	mu        sync.Mutex
	pending   []string // queues to notify other workers of
	listening bool
	inboxes   map[string]*inbox // by address
	kick      chan struct{}     // pending has queues

	done    context.Context
	end     context.CancelFunc
	working sync.WaitGroup
}

func newHints(d *Driver) *hints {
	h := &hints{d: d, kick: make(chan struct{}, 1), inboxes: map[string]*inbox{}}
	h.done, h.end = context.WithCancel(context.Background())
	h.working.Go(h.notify)
	return h
}

// notified reports whether this driver uses notifications.
func (d *Driver) notified() bool {
	return (d.server.pooling == noPooler || d.server.pooling == sessionPool) && !d.o.NoListen
}

// announce notifies all workers of a queue, within notifyEvery, that it has messages.
func (d *Driver) announce(name string) {
	h := d.hints
	if !d.notified() {
		return
	}
	h.mu.Lock()
	if !slices.Contains(h.pending, name) {
		h.pending = append(h.pending, name)
	}
	h.mu.Unlock()
	chans.Ring(h.kick)
}

// wakeLocal wakes this driver's own workers of a queue.
func (d *Driver) wakeLocal(name string) {
	for _, q := range d.queues.All() {
		if q.name == name {
			q.signal()
		}
	}
}

// notify sends pending notifications until the driver is closed.
func (h *hints) notify() {
	for {
		select {
		case <-h.done.Done():
			return
		case <-h.kick:
		}
		h.flush(h.done)
		if !connect.Sleep(h.done, notifyEvery) {
			return
		}
	}
}

func (h *hints) flush(ctx context.Context) {
	h.mu.Lock()
	names := h.pending
	h.pending = nil
	h.mu.Unlock()
	if len(names) == 0 {
		return
	}
	if _, err := h.d.exec(ctx, h.d.sql.notify, h.d.o.Schema, names); err != nil {
		h.d.log.Debug("could not notify other workers, they will poll", slog.Any("error", err))
	}
}

// listen starts to listen at its first call.
func (h *hints) listen() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.d.notified() && !h.listening && h.done.Err() == nil {
		h.listening = true
		h.working.Go(h.hear)
	}
}

// listenReplies wakes an inbox whenever it gets an answer, until forget.
func (h *hints) listenReplies(i *inbox) {
	h.mu.Lock()
	h.inboxes[i.address] = i
	h.mu.Unlock()
	h.listen()
}

func (h *hints) forget(i *inbox) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.inboxes, i.address)
}

// wakeAll wakes all workers and inboxes.
func (h *hints) wakeAll() {
	for _, q := range h.d.queues.All() {
		q.signal()
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, i := range h.inboxes {
		i.signal()
	}
}

// wake wakes the workers or the inbox that a notification is for.
func (h *hints) wake(n *pgconn.Notification) {
	if n.Channel != h.d.replyChannel() {
		h.d.wakeLocal(n.Payload)
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if i := h.inboxes[n.Payload]; i != nil {
		i.signal()
	}
}

// hear listens until the driver is closed, and reconnects when the connection breaks.
func (h *hints) hear() {
	for failures := 0; ; failures++ {
		worked, err := h.connection()
		if h.done.Err() != nil {
			return
		}
		h.d.log.Debug("could not listen for notifications, reconnecting", slog.Any("error", err))
		if worked {
			failures = 0
		}
		if !connect.Sleep(h.done, connect.Backoff(failures)) {
			return
		}
	}
}

// connection listens on a new connection until that breaks. If it stays silent for PingEvery it is tested, because
// the server may have vanished without closing it. worked reports whether listening had started.
func (h *hints) connection() (worked bool, err error) {
	c, err := h.d.o.poolConfig()
	if err != nil {
		return false, err
	}
	c.ConnConfig.DialFunc = h.d.conns.Watch(c.ConnConfig.DialFunc)
	conn, err := connectAside(h.done, c.ConnConfig)
	if err != nil {
		return false, err
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(h.done), time.Second)
		defer cancel()
		_ = conn.Close(ctx) // it is no longer needed
	}()
	pooled, err := behindPooler(h.done, conn, h.d.o.AnswerTimeout)
	if err != nil {
		return false, err
	}
	if pooled && h.d.server.pooling == noPooler {
		return false, errors.New("the address leads to a pooler that was not there at the start, and its mode is unknown")
	}
	if _, err := conn.Exec(h.done, fmt.Sprintf(`LISTEN %q; LISTEN %q`, h.d.o.Schema, h.d.replyChannel())); err != nil {
		return false, err
	}
	h.wakeAll() // notifications may have been missed
	for {
		ctx, cancel := context.WithTimeout(h.done, h.d.o.PingEvery)
		n, err := conn.WaitForNotification(ctx)
		silent := ctx.Err() != nil && h.done.Err() == nil
		cancel()
		switch {
		case err == nil:
			h.wake(n)
		case !silent || conn.IsClosed():
			return true, err
		default:
			if err := h.d.do(h.done, conn.Ping); err != nil {
				return true, err
			}
		}
	}
}

// close stops listening and sends the last notifications.
func (h *hints) close(ctx context.Context) {
	h.abandon()
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	h.flush(ctx)
}

// abandon stops listening.
func (h *hints) abandon() {
	h.end()
	h.working.Wait()
}
