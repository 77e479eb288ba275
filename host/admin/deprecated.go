package admin

import (
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
)

// ReconnectBudget is how long a Client waits for a host that went away.
//
// Deprecated: Limit a call with its context.
const ReconnectBudget = reconnectBudget

// Errors of a Client.
//
// Deprecated: Use the errors with the same names in package host.
var (
	ErrNoLedger     = host.ErrNoLedger
	ErrNotCancelled = host.ErrNotCancelled
)

// What a host offers and reports.
//
// Deprecated: Use the types with the same names in package host.
type (
	Service         = host.Service
	QueueStatus     = host.QueueStatus
	Overview        = host.Overview
	QueueOverview   = host.QueueOverview
	HandlerOverview = host.HandlerOverview
	Setup           = host.Setup
	QueueSetup      = host.QueueSetup
	HandlerSetup    = host.HandlerSetup
)

// Pauses and waiting messages.
//
// Deprecated: Use the types with the same names in package worker.
type (
	Pause   = worker.Pause
	Waiting = worker.Waiting
	Why     = worker.Why
)

// The reasons why a message waits.
//
// Deprecated: Use the constants with the same names in package worker.
const (
	WhyPaused    = worker.WhyPaused
	WhyNoHandler = worker.WhyNoHandler
	WhyDelayed   = worker.WhyDelayed
	WhyRetry     = worker.WhyRetry
	WhyTurn      = worker.WhyTurn
)
