package host

import (
	"encoding/json"
	"errors"
	"strings"
	"testing"

	"github.com/guesthand/guesthand/host/internal/fleet/hoststores"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/sandbox/journal"
	"github.com/guesthand/guesthand/host/internal/store/membership"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

// The names and values in these tests are stored. A change that makes them fail needs a new format (docs/reference/compatibility.md).

func TestBucketNamesStay(t *testing.T) {
	got := strings.Join([]string{membership.Bucket, journal.BucketName, hoststores.LimitsBucket, schedule.Bucket}, " ")
	if want := "guesthand.hosts guesthand.journals guesthand.limits guesthand.schedules"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestStoredSharedValues(t *testing.T) {
	const at = `"2026-01-01T00:00:00Z"`
	for text, value := range map[string]any{
		`{"pauses":[{"queue":"q","job":"job","since":` + at + `,"until":` + at + `}],` +
			`"resumed":[{"id":"1","queue":"q","job":"job","at":` + at + `}],` +
			`"cancelled":[{"queue":"q","id":"m","until":` + at + `}]}`: &peers.State{},
		`{"worker":"w","version":"v","address":"127.0.0.1:7070","started":` + at + `,"running":1,"unready":["why"],` +
			`"queues":[{"queue":"q","running":1,"jobs":[]}],"handlers":{"job":"ab12"},"silent":false,"differs":[]}`: &HostStatus{},
	} {
		err := json.Unmarshal([]byte(text), value)
		written, writeErr := json.Marshal(value)
		if err = errors.Join(err, writeErr); err != nil || string(written) != text {
			t.Errorf("%v:\n got %s\nwant %s", err, written, text)
		}
	}
}
