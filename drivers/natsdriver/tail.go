package natsdriver

import (
	"context"
	"fmt"
	"strconv"
	"strings"

	"github.com/nats-io/nats.go"

	"github.com/guesthand/guesthand/drivers"
)

// A message may be as large as the server allows, and its dead letter has additional headers. If the dead letter is too
// large, the end of its payload is cut off and stored in the bucket of tallies. That piece is called the tail.

// headerDeathTail is the length of a dead letter's tail in bytes.
const headerDeathTail = "Guesthand-Death-Tail"

// tailRoom is how many bytes the header headerDeathTail itself adds to a dead letter.
const tailRoom = len(headerDeathTail) + 16

// tailSubject returns the subject of a dead letter's tail. The subject cannot collide with the key of a tally.
func (ds *deadStore) tailSubject(dead string) string {
	return tailPrefix(ds.bucket) + strings.TrimPrefix(dead, ds.n.deadPrefix)
}

func tailPrefix(bucket string) string { return "$KV." + bucket + ".=tail." }

// storeTail cuts the tail off a dead letter that is too large, and stores the tail. Storing a tail twice does no harm.
func (ds *deadStore) storeTail(ctx context.Context, m *nats.Msg) error {
	excess := ds.excess(m)
	if excess == 0 {
		return nil
	}
	at := max(0, len(m.Data)-excess-tailRoom)
	tail := nats.NewMsg(ds.tailSubject(m.Subject))
	tail.Data = m.Data[at:]
	tail.Header[headerRollup] = rollupSubject
	if _, err := ds.d.publish(ctx, tail); err != nil {
		return fmt.Errorf("store the end of the payload: %w", err)
	}
	m.Header[headerDeathTail] = []string{strconv.Itoa(len(tail.Data))}
	m.Data = m.Data[:at]
	return nil
}

// read reads a dead letter with its whole payload.
func (ds *deadStore) read(ctx context.Context, r getRequest) (*storedMessage, error) {
	m, err := ds.d.rawMessage(ctx, ds.n.deadStream, r)
	if err != nil || m.Header.Get(headerDeathTail) == "" {
		return m, err
	}
	tail, err := ds.d.rawMessage(ctx, "KV_"+ds.bucket, lastOf(ds.tailSubject(m.Subject)))
	if isAPIError(err, codeNoMessage) {
		return m, nil // the tail has expired; replayable keeps the incomplete message from being replayed
	}
	if err != nil {
		return nil, fmt.Errorf("read the end of the payload: %w", err)
	}
	m.Data = append(m.Data, tail.Data...)
	m.Header.Del(headerDeathTail)
	m.tail = tail.Seq
	return m, nil
}

// remove deletes a dead letter and its tail.
func (ds *deadStore) remove(ctx context.Context, m *storedMessage) error {
	if err := ds.d.deleteMessage(ctx, ds.n.deadStream, m.Seq); err != nil || m.tail == 0 {
		return err
	}
	_, err := ds.d.purge(ctx, "KV_"+ds.bucket, ds.tailSubject(m.Subject), m.tail)
	return err
}

// replayable returns an error if the end of the payload is gone.
func (m *storedMessage) replayable() error {
	if m.Header.Get(headerDeathTail) == "" {
		return nil
	}
	return fmt.Errorf("the last %s bytes of its payload have expired: %w", m.Header.Get(headerDeathTail),
		drivers.ErrUnsupported)
}
