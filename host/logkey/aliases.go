// Package logkey is kept only for compatibility. Package host/internal/base/logkey documents its names.
package logkey

import "github.com/guesthand/guesthand/host/internal/base/logkey"

const (
	Queue    = logkey.Queue
	Broker   = logkey.Broker
	Driver   = logkey.Driver
	Job      = logkey.Job
	ID       = logkey.ID
	Cohort   = logkey.Cohort
	Attempt  = logkey.Attempt
	Outcome  = logkey.Outcome
	Cause    = logkey.Cause
	Reason   = logkey.Reason
	Delay    = logkey.Delay
	Digest   = logkey.Digest
	Duration = logkey.Duration
	Error    = logkey.Error
	Verdict  = logkey.Verdict
	Stalls   = logkey.Stalls
	Count    = logkey.Count
	Hidden   = logkey.Hidden
	Worker   = logkey.Worker
	Timeout  = logkey.Timeout
	Lease    = logkey.Lease
)
