// Package logkey has the keys of structured log records, in one place so that a search for one finds every use.
package logkey

// The keys.
const (
	Queue    = "queue"
	Broker   = "broker"
	Driver   = "driver"
	Job      = "job"
	ID       = "id"
	Cohort   = "cohort"
	Attempt  = "attempt"
	Outcome  = "outcome"
	Cause    = "cause"
	Reason   = "reason"
	Delay    = "delay"
	Digest   = "digest"
	Duration = "duration"
	Error    = "error"
	Verdict  = "verdict"
	Stalls   = "stalls"
	Count    = "count"
	Hidden   = "hidden" // similar lines that were suppressed since the last one
	Worker   = "worker"
	Timeout  = "timeout"
	Lease    = "lease"
)
