package abi

// Module is the import module of the native dialect. A second version would get a module name
// of its own.
const Module = "guesthand_v1"

// HandleExport is the function that a native module exports to handle a message: () -> i64.
const HandleExport = "handle"

// Errors that host calls return as a negative i32.
const (
	ErrAbsent      int32 = -1
	ErrNotGranted  int32 = -2
	ErrTooLarge    int32 = -3 // or over a quota
	ErrUnavailable int32 = -4 // I/O
	ErrMalformed   int32 = -5
	ErrTimedOut    int32 = -6
)

// MaxState is the largest state that a message carries from run to run, in bytes.
const MaxState = 4 << 10

// The largest name and payload of a signal, in bytes.
const (
	MaxSignalName = 256
	MaxSignal     = 256 << 10
)

// MaxOpenRequests is how many HTTP requests a run can have open at the same time.
const MaxOpenRequests = 16

// The headers that guesthand defines for messages. Upper and lower case compare as equal.
const (
	HeaderPrefix      = "Guesthand-"
	HeaderJob         = "Guesthand-Job"
	HeaderID          = "Guesthand-Id"
	HeaderKey         = "Guesthand-Key"          // duplicate suppression at the broker
	HeaderMaxAttempts = "Guesthand-Max-Attempts" // a limit below the policy's, set by the producer
	HeaderMaxDelays   = "Guesthand-Max-Delays"
	HeaderNotBefore   = "Guesthand-Not-Before" // RFC 3339 with nanoseconds
	HeaderReplyTo     = "Guesthand-Reply-To"
	HeaderOutcome     = "Guesthand-Outcome"    // on a reply
	HeaderParent      = "Guesthand-Parent"     // the id of the message whose run sent this one
	HeaderFollowUps   = "Guesthand-Follow-Ups" // how many messages may still follow from this one
	HeaderReplays     = "Guesthand-Replays"    // how often it was replayed from the dead letters
	HeaderPrior       = "Guesthand-Prior"      // attempts made before the last replay
	HeaderEnqueued    = "Guesthand-Enqueued-At"
	HeaderPriority    = "Guesthand-Priority"
	HeaderTicket      = "Guesthand-Ticket" // tells a message from others with the same id
	HeaderResult      = "Guesthand-Result" // "none" if the sender will not ask for the result
)

// HeaderCanary is on a message that a canary has sent to its own handler. It names the canary, and the version that served.
const HeaderCanary = "Guesthand-Canary"

// HeaderResentFrom has the id of the message that an operator has sent again as this one. Such a message goes only to
// its own queue, even if others share the queue's stream. The value is empty if a header cannot hold the id.
const HeaderResentFrom = "Guesthand-Resent-From"

// HeaderFirstSubject is on the copy of a message. It has the NATS subject or the routing key with which the original came.
const HeaderFirstSubject = "Guesthand-First-Subject"

// HeaderFirstEnqueued has the time at which a replayed message was first sent, in RFC 3339 with nanoseconds.
const HeaderFirstEnqueued = "Guesthand-First-Enqueued-At"

// HeaderNumberedAt is on a message whose id is a broker's number, or is made from one. It has the time at which the broker gave
// that number, in RFC 3339 with nanoseconds. A restored broker gives its numbers again, but never at the same time.
const HeaderNumberedAt = "Guesthand-Numbered-At"

// The values of HeaderPriority.
const (
	PriorityHigh   = "high"
	PriorityNormal = "normal"
	PriorityLow    = "low"
)

// The headers that guesthand adds to a dead letter. The original message's headers stay.
const (
	HeaderDeathReason        = "Guesthand-Death-Reason"
	HeaderDeathOutcome       = "Guesthand-Death-Outcome"
	HeaderDeathCause         = "Guesthand-Death-Cause"
	HeaderDeathQueue         = "Guesthand-Death-Queue"
	HeaderDeathFailures      = "Guesthand-Death-Failures"
	HeaderDeathDelays        = "Guesthand-Death-Delays"
	HeaderDeathStalls        = "Guesthand-Death-Stalls"
	HeaderDeathInterruptions = "Guesthand-Death-Interruptions"
	HeaderDeathAttempt       = "Guesthand-Death-Attempt"
	HeaderDeathTime          = "Guesthand-Death-Time"
	HeaderDeathDigest        = "Guesthand-Death-Digest"
	HeaderDeathWorker        = "Guesthand-Death-Worker"
	HeaderDeathErrors        = "Guesthand-Death-Errors" // the last errors, JSON, oldest first
)

// CloudEvents headers in binary mode, used if Guesthand-Job or Guesthand-Id is missing.
const (
	HeaderCEType = "ce-type"
	HeaderCEID   = "ce-id"
)

// HeaderTraceparent is the W3C trace context, passed on unchanged.
const HeaderTraceparent = "traceparent"

// The headers of cohorts. The host sets them; a handler adds a member with the first.
const (
	HeaderCohort       = "Guesthand-Cohort"        // on a member: the id of its cohort
	HeaderCohortMember = "Guesthand-Cohort-Member" // its place there
	HeaderCohortEnd    = "Guesthand-Cohort-End"    // on a closing message: the cohort's id, name, state and counts, as JSON
)

// HeaderCohortDelay is for a closing message: how many milliseconds after the end of its cohort it is due. It overrules
// HeaderNotBefore.
const HeaderCohortDelay = "Guesthand-Cohort-Delay"
