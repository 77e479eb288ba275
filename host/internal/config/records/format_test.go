package records

import (
	"errors"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/stored"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine"
)

// storedRun is the run in testdata/format1.jsonl. Never write that file again: a change that needs it needs a new format
// (docs/reference/compatibility.md).
var storedRun = Run{Version: 1, RunID: "0102", Redacted: []string{"card"}, Record: engine.Record{
	ID: "m", Job: "job", Queue: "q", Digest: "ab12", Tally: drivers.Tally{Failures: 1, Delays: 2, Stalls: 3, Interruptions: 4, Prior: 5},
	MaxAttempts: 3, EnqueuedAt: time.UnixMilli(1).UTC(), Headers: drivers.Header{"A": {"b"}}, Payload: []byte{0, 255}, State: []byte("1"),
	Start: engine.Origin{Seed: []byte{3}, Time: 4}, Seed: []byte{1, 2}, Began: 5, Deadline: 6, KV: true,
	Calls: []engine.OutsideCall{{Name: "POST", Target: "https://a.example/", Header: http.Header{"C": {"d"}}, Body: []byte("in"), TTL: 7,
		Answer: &engine.Answer{At: 8, Status: 201, Header: http.Header{"E": {"f"}}, Body: []byte("out"), Error: "text", Kind: "kind"}}},
	Waits: []engine.Wait{{At: 9, Ready: []uint32{1}, Due: true}}, Ticks: []engine.Tick{{At: 10, Events: 2, Reads: 1}},
	Refused: []engine.RefusedSend{{Send: 1, Error: "text", Kind: "kind"}},
	End:     abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Delay, Code: abi.CodeDelay, Delay: 11, Text: "later"}, Text: "text"},
	Output:  []byte("result"), NewState: []byte("2"), StateWritten: true, Incomplete: "why",
	Sends: []engine.Send{{Queue: "next", Delay: 12, Message: drivers.Message{Job: "then", Key: "key", Payload: []byte("p"),
		Headers: drivers.Header{"G": {"h"}}}}},
}}

// readLine stores a line as the only record of a job, and reads it.
func readLine(t *testing.T, line string) (*Run, error) {
	t.Helper()
	dir := t.TempDir()
	if err := errors.Join(os.Mkdir(filepath.Join(dir, "job"), 0o700),
		os.WriteFile(filepath.Join(dir, "job", "1.jsonl"), []byte(line), 0o600)); err != nil {
		t.Fatal(err)
	}
	return Find(dir, "job", "m")
}

func TestStoredRecord(t *testing.T) {
	line, err := os.ReadFile("testdata/format1.jsonl")
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{string(line), strings.Replace(string(line), `"Version":1,`, "", 1)} {
		if run, err := readLine(t, text); err != nil || !reflect.DeepEqual(run, &storedRun) {
			t.Errorf("got %+v, %v\nwant %+v", run, err, storedRun)
		}
	}
	if version != storedRun.Version {
		t.Errorf("the host writes format %d, and testdata has no record of it", version)
	}
}

func TestNewerRecordIsRefused(t *testing.T) {
	for _, line := range []string{`{"Version":2,"ID":"m"}`, `{"EnqueuedAt":1,"Version":2}`} {
		var newer *stored.NewerError
		if run, err := readLine(t, line+"\n"); !errors.As(err, &newer) || newer.Format != 2 {
			t.Errorf("%s: %v, %v", line, run, err)
		}
	}
}
