package peers

import (
	"encoding/json"
	"errors"
	"reflect"
	"strconv"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/worker"
)

// The release 790523ea reads and keeps only these three fields. It must not take a narrowed mark for one of its queue.
func TestStoredMarks(t *testing.T) {
	at := time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)
	marks := []worker.Mark{
		{Target: worker.Target{ID: "7"}, At: at},
		{Target: worker.Target{ID: "7", Jobs: []string{"a", "b&c"}, Ticket: "t"}, At: at},
	}
	var s State
	for _, m := range marks {
		if err := s.Cancel("q", m, false); err != nil {
			t.Fatal(err)
		}
	}
	const stored = `{"cancelled":[{"queue":"q","id":"7","until":"2100-01-31T00:00:00Z"},` +
		`{"queue":"q?job=a\u0026job=b%26c\u0026ticket=t","id":"7","until":"2100-01-31T00:00:00Z"}]}`
	if got, err := json.Marshal(s); err != nil || string(got) != stored {
		t.Errorf("the state is %s, %v, want %s", got, err, stored)
	}
	s, err := Decode([]byte(stored))
	var read Marks
	read.set(s.Cancelled)
	if got := read.Of("q", "7"); err != nil || !reflect.DeepEqual(got, marks) {
		t.Errorf("Of() = %+v, %v, want %+v", got, err, marks)
	}
}

func TestDoubtfulMarksLeaveRoom(t *testing.T) {
	var s State
	add := func(i int, doubtful bool) error {
		return s.Cancel("q", worker.Mark{Target: worker.Target{ID: strconv.Itoa(i)}, At: time.Now()}, doubtful)
	}
	for i := range maxDoubtful {
		if err := add(i, true); err != nil {
			t.Fatal(err)
		}
	}
	if place := s.Cancelled[0].Place; place == "q" {
		t.Errorf("a doubtful mark is for %q, which older hosts read", place)
	}
	if err := add(-1, true); !errors.Is(err, drivers.ErrQuota) {
		t.Errorf("one more doubtful mark: %v, want %v", err, drivers.ErrQuota)
	}
	if err := add(-1, false); err != nil {
		t.Errorf("a sure mark: %v, want room for it", err)
	}
}
