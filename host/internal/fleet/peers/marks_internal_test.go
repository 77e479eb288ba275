package peers

import (
	"encoding/json"
	"errors"
	"reflect"
	"strconv"
	"testing"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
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
		if err := s.Cancel("q", m, Terms{}); err != nil {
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

// Older hosts drop unknown fields when they change the state. A mark that only newer hosts apply must stay strict even so.
func TestStrictMarks(t *testing.T) {
	w := worker.Mark{Target: worker.Target{ID: "7"}, At: time.Date(2100, 1, 1, 0, 0, 0, 0, time.UTC)}
	for terms, want := range map[Terms]string{
		{}:                             `[{"queue":"q","id":"7","until":"2100-01-31T00:00:00Z"}]`,
		{Strict: true}:                 `[{"queue":"q","id":"7","until":"2100-01-31T00:00:00Z","strict":true}]`,
		{Strict: true, Unlikely: true}: `[{"queue":"q?strict=1","id":"7","until":"2100-01-31T00:00:00Z"}]`,
	} {
		var s State
		if err := s.Cancel("q", w, terms); err != nil {
			t.Fatal(err)
		}
		if got, err := json.Marshal(s.Cancelled); err != nil || string(got) != want {
			t.Errorf("with %+v the marks are %s, %v, want %s", terms, got, err, want)
		}
		var read Marks
		read.set(s.Cancelled)
		if got := read.IsStrict("q", w); got != terms.Strict {
			t.Errorf("with %+v IsStrict() = %t, want %t", terms, got, terms.Strict)
		}
	}
}

func TestClaimOutlastsAChangeOfTheState(t *testing.T) {
	w := worker.Mark{Target: worker.Target{ID: "7"}, At: time.Now()}
	var s State
	if err := s.Cancel("q", w, Terms{}); err != nil {
		t.Fatal(err)
	}
	var read Marks
	first, second := &drivers.Delivery{ID: "7"}, &drivers.Delivery{ID: "7"}
	for i, d := range []*drivers.Delivery{first, second, first} {
		read.set(s.Cancelled)
		if got, want := read.Claim("q", w, d), d == first; got != want {
			t.Errorf("Claim() number %d = %t, want %t", i+1, got, want)
		}
	}
}

func TestUnlikelyMarksLeaveRoom(t *testing.T) {
	var s State
	add := func(i int, unlikely bool) error {
		return s.Cancel("q", worker.Mark{Target: worker.Target{ID: strconv.Itoa(i)}, At: time.Now()}, Terms{Unlikely: unlikely})
	}
	for i := range maxUnlikely {
		if err := add(i, true); err != nil {
			t.Fatal(err)
		}
	}
	if place := s.Cancelled[0].Place; place == "q" {
		t.Errorf("a unlikely mark is for %q, which older hosts read", place)
	}
	if err := add(-1, true); !errors.Is(err, drivers.ErrQuota) {
		t.Errorf("one more unlikely mark: %v, want %v", err, drivers.ErrQuota)
	}
	if err := add(-1, false); err != nil {
		t.Errorf("a sure mark: %v, want room for it", err)
	}
}
