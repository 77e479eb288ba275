package natsdriver

import (
	"testing"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
)

// A follow-up message may have inherited the headers of a resend, but it is a new message for its own job.
func TestOnlyAResendReturnsToItsFirstSubject(t *testing.T) {
	const first, ofJob = "orders.eu.paid", "orders.job"
	for name, tc := range map[string]struct {
		headers drivers.Header
		want    string
	}{
		"a new message":       {drivers.Header{}, ofJob},
		"one with the header": {drivers.Header{abi.HeaderFirstSubject: {first}}, ofJob},
		"a resend":            {drivers.Header{abi.HeaderFirstSubject: {first}, abi.HeaderResentFrom: {"m"}}, first},
		"a resend's follow-up": {
			drivers.Header{abi.HeaderFirstSubject: {first}, abi.HeaderResentFrom: {"m"}, abi.HeaderParent: {"p"}}, ofJob},
	} {
		if got, err := (names{subject: "orders.>"}).subjectOf(drivers.Message{Job: "job", Headers: tc.headers}); got != tc.want || err != nil {
			t.Errorf("the subject of %s is %q, %v; want %q", name, got, err, tc.want)
		}
	}
}
