package natsdriver

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers/internal/queuetest"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

// Released hosts read and write exactly these bytes.
func TestStoredRecords(t *testing.T) {
	var c records.Carried
	c.SetCarry(queuetest.StoredCarry)
	for stored, want := range map[string]any{
		`{"v":1,` + queuetest.StoredJSON + `,"n":8,"c":9,"e":10,"w":"w","nb":11,"k":12,"now":true}`: &record{
			V: recordVersion, Carried: c, N: 8, C: 9, E: 10, W: "w", NotBefore: 11, Unreported: 12, Now: true},
		`{` + queuetest.StoredJSON + `,"enqueued":"1970-01-01T00:00:01Z"}`: &carried{Carried: c, Enqueued: time.Unix(1, 0).UTC()},
		`{"seq":1,"consumer":2,"stream":3,"server":"s"}`:                   &birth{1, 2, 3, "s"},
	} {
		if b, err := json.Marshal(want); err != nil || string(b) != stored {
			t.Errorf("wrote %s, %v\nwant  %s", b, err, stored)
		}
		got := reflect.New(reflect.TypeOf(want).Elem()).Interface()
		if err := json.Unmarshal([]byte(stored), got); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("read %+v, %v\nwant %+v", got, err, want)
		}
	}
}
