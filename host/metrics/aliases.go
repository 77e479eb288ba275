// Package metrics is kept only for compatibility. Package host/internal/store/metrics documents its names.
package metrics

import "github.com/guesthand/guesthand/host/internal/store/metrics"

type (
	DatabaseState = metrics.DatabaseState
	Metrics       = metrics.Metrics
	Queue         = metrics.Queue
	Job           = metrics.Job
	Totals        = metrics.Totals
	QueueState    = metrics.QueueState
	HandlerState  = metrics.HandlerState
	Source        = metrics.Source
)

const (
	MaxJobs = metrics.MaxJobs
	Other   = metrics.Other
	Unknown = metrics.Unknown
)

func New(version string) *Metrics { return metrics.New(version) }
