package onetask_test

import (
	"strings"
	"testing"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config"
	"github.com/guesthand/guesthand/host/internal/pipeline/followup/onetask"
)

func TestCheck(t *testing.T) {
	const refund = `{"task": "shop.refund"}`
	for name, c := range map[string]struct {
		headers drivers.Header
		payload string
		want    string // a part of the error, or "" for none
	}{
		"own task": {headers: drivers.Header{"task": {"shop.mail"}, "Celery-Values": {`{"n": 1}`}, "compression": {"none"}},
			payload: `[[1], {"chain": "a"}, {"callbacks": null, "errbacks": null, "chain": [], "chord": null}]`},
		"keyword arguments":  {payload: `{"task": "shop.refund", "chain": [1]}`},
		"no embed":           {payload: `[[], {"chain": [1]}]`},
		"text":               {payload: `[[a link]]`},
		"another list":       {payload: `[[], {}, {"total": 3}]`},
		"other task":         {headers: drivers.Header{"task": {"shop.refund"}}, want: `the header task is "shop.refund"`},
		"second value":       {headers: drivers.Header{"TASK": {"shop.mail", "shop.refund"}}, want: `the header task is "shop.refund"`},
		"compressed":         {headers: drivers.Header{"compression": {"application/x-gzip"}}, want: "hides the payload"},
		"typed errback":      {headers: drivers.Header{"Celery-Values": {`{"errbacks": [` + refund + `]}`}}, want: "Celery-Values sets errbacks"},
		"typed task":         {headers: drivers.Header{"Celery-Values": {refund}}, want: "Celery-Values sets task"},
		"typed, unreadable":  {headers: drivers.Header{"Celery-Values": {`{"n": NaN}`}}, want: "no strict JSON"},
		"callback":           {payload: `[[], {}, {"callbacks": [` + refund + `]}]`, want: "the payload sets callbacks"},
		"chord":              {payload: `[[], {}, {"chord": ` + refund + `}]`, want: "the payload sets chord"},
		"escapes and spaces": {payload: "\ufeff [\n[], {}, {\"ch\\u0061in\": [" + refund + "]} ]\r\n", want: "the payload sets chain"},
		"JSON of Python":     {payload: `[[NaN], {}, {"chain": [` + refund + `]}]`, want: "not strict JSON"},
	} {
		t.Run(name, func(t *testing.T) {
			check := func(q *config.Queue, send ...string) error {
				q.Name = "q"
				return onetask.Check(q, &drivers.Message{Job: "shop.mail", Headers: c.headers, Payload: []byte(c.payload)},
					&config.Handler{Job: "sender", Send: send})
			}
			for _, shared := range []*config.Queue{{Handler: "shop"}, {Jobs: map[string]string{"shop.mail": "shop"}}} {
				err := check(shared, "q/shop.mail")
				if (err == nil) != (c.want == "") || (err != nil && !strings.Contains(err.Error(), c.want)) {
					t.Errorf("with a grant for the task, Check() = %v, want an error with %q, or none if that is empty", err, c.want)
				}
				if err := check(shared, "q/shop.mail", "q/shop"); err != nil {
					t.Errorf("with a grant for the handler, Check() = %v, want no error", err)
				}
			}
			if err := check(&config.Queue{}, "q/shop.mail"); err != nil {
				t.Errorf("for a job with a handler of its own, Check() = %v, want no error", err)
			}
		})
	}
}
