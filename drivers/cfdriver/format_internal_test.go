package cfdriver

import (
	"reflect"
	"testing"

	"github.com/guesthand/guesthand/drivers/internal/copying"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// Released hosts read and write exactly these bytes.
func TestStoredEnvelope(t *testing.T) {
	const stored = `{"guesthand":1,"id":"m","job":"j","headers":{"x":["1","2"],"y":"3"},"text":"p",` +
		queuetest.StoredJSON + `,"t":8,"nb":9,"r":true,"un":true}`
	want := envelope{Version: 1, ID: "m", Job: "j", Headers: map[string]values{"x": {"1", "2"}, "y": {"3"}},
		Packed: copying.Packed{Enqueued: 8, NotBefore: 9, Again: true, Untold: true}}
	want.SetCarry(queuetest.StoredCarry)
	if text, err := want.pack([]byte("p")); err != nil || text != stored {
		t.Errorf("wrote %s, %v", text, err)
	}
	if c, err := open(&message{Body: stored}); err != nil || !reflect.DeepEqual(c.e, want) || string(c.payload) != "p" {
		t.Errorf("read %+v, %v", c, err)
	}
}
