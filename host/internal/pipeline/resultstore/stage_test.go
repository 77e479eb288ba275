package resultstore_test

import (
	"bytes"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/checktest"
	"github.com/guesthand/guesthand/host/internal/pipeline/resultstore"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage"
	"github.com/guesthand/guesthand/host/internal/pipeline/stage/stagetest"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

func TestHandlerDoesNotSeeTheTicket(t *testing.T) {
	for _, keeps := range []stage.Stage{resultstore.Stage(nil), resultstore.Stage(func(string) *resultstore.Store { return nil })} {
		sent := drivers.Header{abi.HeaderTicket: {"t"}, "A": {"b"}}
		a := &stage.Attempt{Input: engine.Input{Headers: sent}, Queue: &stage.Queue{}}
		for want, headers := range []drivers.Header{{"A": {"b"}}, sent} {
			checktest.Equal(t, "the need of the stage", stagetest.Needed(&stage.Attempt{Delivery: &drivers.Delivery{Headers: headers}}, keeps), want)
		}
		stagetest.GoesOn(t, "BeforeRun()", keeps.BeforeRun(t.Context(), a))
		checktest.Equal(t, "the handler's headers", a.Input.Headers, drivers.Header{"A": {"b"}})
		checktest.Equal(t, "the message's ticket", sent[abi.HeaderTicket], []string{"t"})
		checktest.Equal(t, "BeforeSettle() without a store", stage.List{keeps}.BeforeSettle([]*stage.Attempt{a}, time.Now()), nil)
		stage.List{keeps}.Settled(a)
	}
}

func TestStageKeepsEnds(t *testing.T) {
	s := stagetest.New(t, "", "")
	file := resultstore.NewFile(filepath.Join(t.TempDir(), "results.db"), 1<<20, true)
	store := resultstore.New(resultstore.Options{Keep: time.Hour, Max: 1 << 20, File: file, Logger: s.Log.Logger()})
	t.Cleanup(func() { store.Close(); checktest.OK(t, "closing the file", file.Close()) })
	keeps := resultstore.Stage(func(string) *resultstore.Store { return store })
	for _, tc := range []struct {
		id   string // "": the id is made for this send
		end  func(resultstore.Ref) stage.End
		want string
	}{
		{"a", func(resultstore.Ref) stage.End { return stage.Success() }, `success "out" <nil>`},
		{"b", func(resultstore.Ref) stage.End { return stage.Cancelled("") }, `cancelled "" <nil>`},
		{"c", func(resultstore.Ref) stage.End { return stage.Merged("merged", "7", "t") }, `merged "" &{ job 7 t}`},
		{"d", func(r resultstore.Ref) stage.End { return stage.Merged("merged", r.ID, "") }, `merged "" &{ job d }`},
		{"e", func(r resultstore.Ref) stage.End { return stage.Merged("merged", r.ID, r.Ticket) }, "not kept"},
		{"", func(r resultstore.Ref) stage.End { return stage.Merged("merged", r.ID, "") }, "not kept"},
		{"", func(resultstore.Ref) stage.End { return stage.Merged("merged", "7", "") }, `merged "" &{ job 7 }`},
	} {
		m := checktest.Must(resultstore.Stamp(drivers.Message{ID: tc.id, Job: "job"}))(t)
		a := s.Attempt(drivers.Delivery{ID: m.ID, Headers: m.Headers})
		ref, _ := resultstore.RefOf("q", a.Delivery)
		a.Result.Output = []byte("out")
		a.SetEnd(tc.end(ref))
		read := func() string {
			end := checktest.Must(store.End(t.Context(), ref))(t)
			if end == nil {
				return "not kept"
			}
			if end.Into != nil {
				end.Into.Queue = ""
			}
			return fmt.Sprintf("%s %q %v", end.Row.Outcome, end.Row.Result, end.Into)
		}
		for range 2 { // the first settlement fails
			checktest.Equal(t, "BeforeSettle()", keeps.BeforeSettle([]*stage.Attempt{s.Attempt(drivers.Delivery{}), a}, time.Now()), nil)
		}
		checktest.Equal(t, "the end before the settlement", read(), "not kept")
		keeps.Settled(a)
		checktest.Equal(t, "the end of message "+m.ID, read(), tc.want)
	}
}

// The settlement is shared with other customers, so it must find a customer's large result stored already.
func TestStageKeepsALargeResultAhead(t *testing.T) {
	s := stagetest.New(t, "", "")
	file := resultstore.NewFile(filepath.Join(t.TempDir(), "results.db"), 1<<20, true)
	store := resultstore.New(resultstore.Options{Keep: time.Hour, Max: 1 << 20, File: file, Logger: s.Log.Logger()})
	t.Cleanup(func() { store.Close(); checktest.OK(t, "closing the file", file.Close()) })
	keeps := resultstore.Stage(func(string) *resultstore.Store { return store })
	for plan, want := range map[string]byte{"basic": 'a', "": 'b'} {
		m := checktest.Must(resultstore.Stamp(drivers.Message{Job: "job"}))(t)
		a := s.Attempt(drivers.Delivery{ID: m.ID, Headers: m.Headers})
		a.Handler.Plan = plan
		a.SetEnd(stage.Success())
		a.Result.Output = bytes.Repeat([]byte("a"), 100<<10)
		checktest.Equal(t, "Persist()", keeps.Persist(a), nil)
		a.Result.Output[0] = 'b'
		keeps.BeforeSettle([]*stage.Attempt{a}, time.Now())
		keeps.Settled(a)
		ref, _ := resultstore.RefOf("q", a.Delivery)
		checktest.Equal(t, "the first byte in plan "+plan, checktest.Must(store.End(t.Context(), ref))(t).Row.Result[0], want)
	}
}
