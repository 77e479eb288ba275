package admin

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/dead"
)

func listOfLetters(letters []drivers.DeadLetter) any { return api.ListOf(letters) }

func TestLettersAreWrittenAsByAnEncoder(t *testing.T) {
	var letters []drivers.DeadLetter
	for _, payload := range []string{"", `"payload":""`, "\x00<\u2028>", "\xff", strings.Repeat("€", payloadStep), strings.Repeat("\xfe", 3*payloadStep+1)} {
		letters = append(letters, drivers.DeadLetter{Reason: `"payload":""`, Headers: drivers.Header{"payload": {""}}, Payload: []byte(payload)})
	}
	for n := range len(letters) + 1 {
		var got, want bytes.Buffer
		write, err := encodeLetters(letters[:n], listOfLetters, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := write(&got); err != nil {
			t.Fatal(err)
		}
		if err := json.NewEncoder(&want).Encode(api.ListOf(letters[:n])); err != nil {
			t.Fatal(err)
		}
		if got.String() != want.String() {
			t.Fatalf("%d letters are written as %.2000s, want %.2000s", n, &got, &want)
		}
	}
}

// halfWay measures the heap when it has taken half of an answer.
type halfWay struct {
	left int
	heap uint64
}

func liveHeap() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func (h *halfWay) Write(p []byte) (int, error) {
	h.left -= len(p)
	if h.left <= 0 && h.heap == 0 {
		h.heap = liveHeap()
	}
	return len(p), nil
}

// JSON has six bytes for each zero.
func TestEscapedPayloadIsNotHeld(t *testing.T) {
	const size = 4 << 20
	letters := []drivers.DeadLetter{{Payload: make([]byte, size)}}
	before := liveHeap()
	write, err := encodeLetters(letters, listOfLetters, nil)
	if err != nil {
		t.Fatal(err)
	}
	w := &halfWay{left: 3 * size}
	if err := write(w); err != nil || w.heap == 0 || w.heap > before+size {
		t.Errorf("the heap went from %d to %d bytes during the answer, with the error %v", before, w.heap, err)
	}
}

func TestRequestsForLettersTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &Server{letterTurns: dead.NewTurns(256 << 20)}
		var begun atomic.Int32
		finish := make(chan struct{})
		handler := s.inTurn(func(http.ResponseWriter, *http.Request) {
			begun.Add(1)
			<-finish
		})
		for range 4 {
			go handler(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/", nil))
		}
		for _, want := range []int32{2, 3, 4, 4} {
			synctest.Wait()
			if got := begun.Load(); got != want {
				t.Errorf("%d requests have begun, want %d", got, want)
			}
			finish <- struct{}{}
		}
	})
}
