package rabbitdriver

import (
	"reflect"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// Released hosts read and write exactly these bytes.
func TestStoredRecord(t *testing.T) {
	const stored = `{"v":1,` + queuetest.StoredJSON + `,"id":"m","job":"j","e":8,"o":true,"nb":9,"w":10,"k":11}`
	want := &record{ID: "m", Job: "j", Enqueued: 8, Delivered: true, NotBefore: 9, Whole: 10, Unreported: 11}
	want.SetCarry(queuetest.StoredCarry)
	if text, err := want.text(); err != nil || text != stored {
		t.Errorf("wrote %s, %v", text, err)
	}
	if got, err := readRecord(amqp.Table{"guesthand-tally": stored}); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("read %+v, %v", got, err)
	}

	newer, err := readRecord(amqp.Table{"guesthand-tally": `{"f":"seven","v":2}`})
	if err != nil || newer.V <= recordVersion {
		t.Errorf("a newer record is not recognized: %+v, %v", newer, err)
	}
}
