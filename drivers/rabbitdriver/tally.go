package rabbitdriver

import (
	"encoding/json"
	"fmt"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers/internal/records"
)

// headerTally has what the driver must remember of a message in its copy.
const headerTally = "guesthand-tally"

const recordVersion = 1

// record is the JSON in headerTally.
type record struct {
	V int `json:"v"`
	records.Carried

	ID         string `json:"id,omitempty"`  // if the message has no id of its own
	Job        string `json:"job,omitempty"` // if the job was in the routing key
	Enqueued   int64  `json:"e,omitempty"`   // Unix ms
	Undated    bool   `json:"ud,omitempty"`  // Enqueued is only when a driver first saw the message
	Delivered  bool   `json:"o,omitempty"`   // the message was delivered before
	NotBefore  int64  `json:"nb,omitempty"`  // no delivery before this time, Unix ms
	Whole      int64  `json:"w,omitempty"`   // the whole delay, ms
	Unreported int    `json:"k,omitempty"`   // stalls that no delivery has reported yet
	Series     string `json:"os,omitempty"`  // the message's drivers.Order
	Number     uint64 `json:"on,omitempty"`
}

// delay sets a delay that begins now.
func (r *record) delay(d time.Duration) {
	r.NotBefore, r.Whole = 0, 0
	if d > 0 {
		r.NotBefore = time.Now().Add(d + time.Millisecond - 1).UnixMilli()
		r.Whole = d.Milliseconds()
	}
}

// readRecord returns nil if a message has no record.
func readRecord(h amqp.Table) (*record, error) {
	var text []byte
	switch v := h[headerTally].(type) {
	case nil:
		return nil, nil
	case string:
		text = []byte(v)
	case []byte:
		text = v
	default:
		return nil, fmt.Errorf("header %s is a %T", headerTally, v)
	}
	r := &record{}
	if err := json.Unmarshal(text, r); err != nil && r.V <= recordVersion {
		return nil, fmt.Errorf("header %s: %w", headerTally, err)
	}
	return r, nil
}

func (r *record) text() (string, error) {
	r.V = recordVersion
	b, err := json.Marshal(r)
	return string(b), err
}
