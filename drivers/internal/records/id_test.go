package records_test

import (
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/drivers/internal/records"
)

func TestOutgoingHasOneID(t *testing.T) {
	for _, tc := range []struct {
		id      string
		headers drivers.Header
		want    string // "" for a new one
	}{
		{"own", nil, "own"},
		{"own", drivers.Header{"guesthand-id": {"other"}}, "own"},
		{"own", drivers.Header{"GUESTHAND-JOB": {""}}, "own"},
		{"", drivers.Header{"guesthand-id": {"named"}}, "named"},
		{"", nil, ""},
	} {
		m, err := records.Outgoing(drivers.Message{ID: tc.id, Job: "job", Headers: tc.headers})
		isRight := m.ID == tc.want || (tc.want == "" && len(m.ID) == len(records.NewID()))
		if err != nil || m.ID == "" || !isRight || len(m.Headers) != 2 || m.Headers[abi.HeaderID][0] != m.ID || m.Headers[abi.HeaderJob][0] != "job" {
			t.Errorf("Outgoing() for %+v = %+v, %v", tc, m, err)
		}
	}
}
