package sqsdriver

import (
	"reflect"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/sqs/types"

	"github.com/guesthand/guesthand/drivers/internal/copying"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
)

// Released hosts read and write exactly these bytes.
func TestStoredEnvelope(t *testing.T) {
	const stored = `{"v":1,` + queuetest.StoredJSON + `,"t":8,"nb":9,"r":true,"un":true,"id":"m","h":{"x":["1","2"]},` +
		`"a":{"n":{"t":"String","s":"text"}}}`
	want := packed{V: 1, Packed: copying.Packed{Enqueued: 8, NotBefore: 9, Again: true, Untold: true}, ID: "m",
		Headers: map[string][]string{"x": {"1", "2"}}, Attrs: map[string]attr{"n": {Type: "String", Text: "text"}}}
	want.SetCarry(queuetest.StoredCarry)
	if text, err := want.text(); err != nil || text != stored {
		t.Errorf("wrote %s, %v", text, err)
	}
	e, err := open(&types.Message{MessageAttributes: attributes{"Guesthand-Packed": textAttribute(stored)}})
	want.Attrs = nil // they become attributes again
	if n, _ := e.Headers().Get("n"); err != nil || !reflect.DeepEqual(e.p, want) || n != "text" {
		t.Errorf("read %+v, %v", e, err)
	}
}
