package policy_test

import (
	"testing"
	"time"

	"github.com/guesthand/guesthand/abi"
	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config/policy"
)

func TestConclude(t *testing.T) {
	retry := policy.Policy{MaxAttempts: 5, Backoff: policy.Fixed, Delay: time.Minute}
	failed := abi.End{Cause: abi.Returned, Outcome: abi.Outcome{Kind: abi.Retry}}
	limit := abi.End{Cause: abi.Limit, Text: "why"}
	interrupted := abi.End{Cause: abi.Interrupted}
	half := func() float64 { return 0.5 }
	for name, tc := range map[string]struct {
		ending        policy.Ending
		interruptions int
		rnd           func() float64
		want          policy.Decision
	}{
		"hopeless":        {policy.Ending{End: limit, Kind: policy.Hopeless}, 2, half, policy.Decision{Verdict: drivers.Dead, Tally: drivers.Tally{Interruptions: 2}, Reason: "why"}},
		"needless":        {policy.Ending{End: limit, Kind: policy.Needless}, 2, half, policy.Decision{Verdict: drivers.Ack, Tally: drivers.Tally{Interruptions: 2}, Reason: "why"}},
		"rejected before": {policy.Ending{End: limit, Kind: policy.RejectedBefore}, 2, half, policy.Decision{Verdict: drivers.Reject, Tally: drivers.Tally{Interruptions: 2}, Reason: "why"}},
		"interrupted":     {policy.Ending{End: interrupted}, 9, half, policy.Decision{Verdict: drivers.Requeue, Tally: drivers.Tally{Interruptions: 10}, Reason: "interrupted"}},
		"blocked": {policy.Ending{End: interrupted, Kind: policy.Blocked}, 9, half,
			policy.Decision{Verdict: drivers.Requeue, Delay: 6 * time.Second, Tally: drivers.Tally{Interruptions: 10}, Reason: "interrupted"}},
		"blocked for long": {policy.Ending{End: interrupted, Kind: policy.Blocked}, 999, half,
			policy.Decision{Verdict: drivers.Requeue, Delay: 31 * time.Second, Tally: drivers.Tally{Interruptions: 1000}, Reason: "interrupted"}},
		"blocked without jitter": {policy.Ending{End: interrupted, Kind: policy.Blocked}, 9, nil,
			policy.Decision{Verdict: drivers.Requeue, Delay: time.Second, Tally: drivers.Tally{Interruptions: 10}, Reason: "interrupted"}},
		"unstored": {policy.Ending{End: interrupted, Kind: policy.Unstored}, 9, half,
			policy.Decision{Verdict: drivers.Requeue, Delay: 1500 * time.Millisecond, Tally: drivers.Tally{Interruptions: 10}, Reason: "interrupted"}},
		"retry refused": {policy.Ending{End: failed, RetryRefused: "too large"}, 0, half,
			policy.Decision{Verdict: drivers.Dead, Tally: drivers.Tally{Failures: 1}, Reason: "too large", Failure: true}},
		"no retry to refuse": {policy.Ending{End: abi.End{Cause: abi.Cancelled}, RetryRefused: "too large"}, 0, half,
			policy.Decision{Verdict: drivers.Ack, Reason: "cancelled"}},
	} {
		m := policy.Message{Tally: drivers.Tally{Interruptions: tc.interruptions}}
		if got := policy.Conclude(&tc.ending, &m, &retry, time.Now(), tc.rnd); got != tc.want {
			t.Errorf("%s: Conclude() = %+v, want %+v", name, got, tc.want)
		}
	}
}
