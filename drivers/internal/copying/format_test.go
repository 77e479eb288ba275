package copying_test

import (
	"encoding/json"
	"log/slog"
	"reflect"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/copying"
	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/memdriver"
)

// Released hosts read and write exactly these bytes.
func TestStoredRecord(t *testing.T) {
	const stored = `{"v":1,"n":7,` + queuetest.StoredJSON + `,"t":8,"nb":9,"r":true,"un":true}`
	want := copying.Record{V: 1, N: 7, Packed: copying.Packed{Enqueued: 8, NotBefore: 9, Again: true, Untold: true}}
	want.SetCarry(queuetest.StoredCarry)
	d, err := memdriver.Open(t.Context(), memdriver.Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer queuetest.Close(t, d)
	b, err := d.OpenBucket(t.Context(), drivers.BucketOptions{Name: "b"})
	if err != nil {
		t.Fatal(err)
	}
	p := copying.NewPlace(d, "b", slog.New(slog.DiscardHandler))
	if err := p.Put(t.Context(), "m", want); err != nil {
		t.Fatal(err)
	}
	if text, err := b.Get(t.Context(), []byte("m")); err != nil || string(text) != stored {
		t.Errorf("wrote %s, %v", text, err)
	}
	if got, _, err := p.Get(t.Context(), "m"); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("read %+v, %v", got, err)
	}

	const death = `{"reason":"r","outcome":"o","cause":"c","time":"0001-01-01T00:00:00Z","queue":"q","worker":"w","digest":"d"}`
	text, err := json.Marshal(copying.Death{Reason: "r", Outcome: "o", Cause: "c", Queue: "q", Worker: "w", Digest: "d"})
	if err != nil || string(text) != death {
		t.Errorf("wrote %s, %v", text, err)
	}
}
