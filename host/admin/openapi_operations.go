package admin

import (
	"net/http"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/causes"
	"github.com/guesthand/guesthand/host/internal/shipping"
	"github.com/guesthand/guesthand/host/internal/worker"
	"github.com/guesthand/guesthand/host/ledger"
	"github.com/guesthand/guesthand/host/plugindir"
	"github.com/guesthand/guesthand/host/records"
)

const anyBytes media = "application/octet-stream"

// probeAnswer is the answer of a health check.
type probeAnswer struct {
	Status  string   `json:"status"`
	Reasons []string `json:"reasons,omitzero"`
}

// entryAnswer names the dead letter that was replayed or dropped.
type entryAnswer struct {
	Entry string `json:"entry"`
}

// operations has an entry for each route.
var operations = map[string]operation{
	"GET /{$}": {id: "dashboard", summary: "The dashboard",
		answer: media("text/html")},
	"GET /healthz": {id: "checkAlive", summary: "The liveness check",
		answer: probeAnswer{}},
	"GET /readyz": {id: "checkReady", summary: "The readiness check",
		answer: probeAnswer{}},
	"GET /metrics": {id: "getMetrics", summary: "The metrics for Prometheus",
		answer: media("text/plain")},
	"GET /v1/openapi.json": {id: "getOpenAPI", summary: "This document",
		answer: object{}},
	"GET /v1/token": {id: "getToken", summary: "The name and rights of the request's token",
		answer: rights{}},
	"POST /v1/queues/{queue}/jobs/{job}": {id: "send", summary: "Send the body as the payload of a message",
		parameters: "delay priority Idempotency-Key Guesthand-Id Guesthand-Result traceparent", body: anyBytes, answer: sent{}, status: http.StatusAccepted},
	"POST /v1/queues/{queue}/messages": {id: "sendMany", summary: "Send 1 to 1000 messages; each can have its own error",
		body: sendRequest{}, answer: sendResponse{}},
	"POST /v1/queues/{queue}/messages/{id}/cancel": {id: "cancel", summary: "Cancel a message",
		parameters: "job ticket", answer: cancelResponse{}},
	"POST /v1/queues/{queue}/messages/{id}/promote": {id: "promote", summary: "Start a delayed message now",
		parameters: "job ticket", answer: started{}},
	"POST /v1/queues/{queue}/signals/{name...}": {id: "signal", summary: "Send a signal to durable handlers",
		body: anyBytes, answer: host.Signalled{}},
	"GET /v1/messages/{id}": {id: "getMessage", summary: "The state, progress and result of a message",
		parameters: "queue job ticket strict wait", answer: Fate{}},
	"GET /v1/messages/{id}/calls": {id: "listCalls", summary: "What the runs of a message asked and were answered",
		parameters: "queue! job!", answer: host.Gathered[records.Transcript]{}},
	"POST /v1/cohorts": {id: "openCohort", summary: "Open a cohort",
		body: cohortRequest{}, answer: host.Cohort{}},
	"POST /v1/cohorts/{id}/messages": {id: "addMembers", summary: "Add 1 to 1000 members, all or none",
		body: membersRequest{}, answer: host.Added{}},
	"POST /v1/cohorts/{id}/seal": {id: "sealCohort", summary: "Say that all members are added",
		answer: host.Cohort{}},
	"POST /v1/cohorts/{id}/cancel": {id: "cancelCohort", summary: "Cancel a cohort",
		answer: host.Cohort{}},
	"DELETE /v1/cohorts/{id}": {id: "deleteCohort", summary: "Delete a cohort that has ended, with its results",
		answer: host.Cohort{}},
	"GET /v1/cohorts": {id: "listCohorts", summary: "The cohorts, newest first",
		answer: list[host.Cohort]{}},
	"GET /v1/cohorts/{id}": {id: "getCohort", summary: "The counts of a cohort",
		answer: host.Cohort{}},
	"GET /v1/cohorts/{id}/members": {id: "listMembers", summary: "The members of a cohort, with their results",
		parameters: "state from limit", answer: host.Members{}},
	"GET /v1/hosts": {id: "listHosts", summary: "All hosts",
		answer: host.Gathered[host.HostStatus]{}},
	"GET /v1/overview": {id: "getOverview", summary: "The data of the dashboard's first view",
		parameters: "search after limit", answer: overviewPage{}},
	"GET /v1/live": {id: "followOverview", summary: "The overview, once a second",
		parameters: "limit", answer: media("text/event-stream")},
	"GET /v1/setup": {id: "getSetup", summary: "The effective configuration",
		parameters: "search after limit", answer: setupPage{}},
	"GET /v1/queues": {id: "listQueues", summary: "The queues with their counts",
		answer: list[host.QueueStatus]{}},
	"GET /v1/runs": {id: "listRuns", summary: "The runs, newest first",
		parameters: "queue job outcome id since before customer text end here limit", answer: host.Gathered[ledger.Row]{}},
	"GET /v1/history": {id: "getHistory", summary: "How runs ended over time",
		parameters: "step queue job since by", answer: host.History{}},
	"GET /v1/waiting": {id: "listWaiting", summary: "The unfinished messages",
		parameters: "queue job id customer text here limit", answer: host.Gathered[worker.Waiting]{}},
	"GET /v1/problems": {id: "listProblems", summary: "The problems, the most urgent first",
		parameters: "search after limit", answer: listPage[host.Problem]{}},
	"GET /v1/causes": {id: "listCauses", summary: "The causes of dead letters",
		parameters: "queue", answer: list[causes.Cause]{}},
	"GET /v1/schedules": {id: "listSchedules", summary: "The schedules",
		answer: list[host.ScheduleStatus]{}},
	"POST /v1/schedules/{schedule}/run": {id: "runSchedule", summary: "Send the message of a schedule now",
		answer: started{}},
	"GET /v1/queues/{queue}/dead": {id: "listDead", summary: "The dead letters, oldest first",
		parameters: "cause customer after limit", answer: letterPage{}},
	"GET /v1/queues/{queue}/dead/{id}": {id: "getDead", summary: "The dead letters with a message id or entry",
		answer: list[drivers.DeadLetter]{}},
	"POST /v1/queues/{queue}/dead/{id}/replay": {id: "replayDead", summary: "Replay the dead letter with this entry",
		answer: entryAnswer{}},
	"DELETE /v1/queues/{queue}/dead/{id}": {id: "dropDead", summary: "Delete the dead letter with this entry",
		answer: entryAnswer{}},
	"POST /v1/batches": {id: "startBatch", summary: "Replay or drop many dead letters",
		body: batchRequest{}, answer: host.Batch{}},
	"GET /v1/batches": {id: "listBatches", summary: "The latest batches",
		answer: list[host.Batch]{}},
	"GET /v1/batches/{id}/letters": {id: "getBatchLetters", summary: "The dead letters of a batch that has not begun",
		answer: media("application/x-ndjson")},
	"DELETE /v1/batches/{id}": {id: "stopBatch", summary: "Stop a batch",
		answer: struct{}{}},
	"POST /v1/queues/{queue}/pause": {id: "pause", summary: "Pause a queue or a job of it",
		parameters: "job for here", answer: struct{}{}},
	"POST /v1/queues/{queue}/resume": {id: "resume", summary: "End the pauses of a queue or a job of it",
		parameters: "job here", answer: struct{}{}},
	"POST /v1/reload": {id: "reload", summary: "Read the configuration again",
		answer: Reloaded{}},
	"GET /v1/handlers": {id: "listHandlers", summary: "The handlers",
		parameters: "search after limit", answer: listPage[plugindir.Status]{}},
	"PUT /v1/handlers/{job}": {id: "deploy", summary: "Deploy a module; the host loads it after the answer",
		body: media("application/wasm"), answer: struct{}{}, status: http.StatusAccepted},
	"DELETE /v1/handlers/{job}": {id: "removeHandler", summary: "Remove a handler with its versions",
		parameters: "values use_file", answer: shipping.Change{}},
	"GET /v1/handlers/{job}/versions": {id: "listVersions", summary: "The versions of a handler, its canary, and how far each host has come",
		answer: shipping.Versions{}},
	"POST /v1/handlers/{job}/versions": {id: "addVersion", summary: "Deploy a version, or begin a canary; the sidecar must come before the module",
		parameters: "label canary successes failures", body: fileForm{sidecarPart, modulePart}, answer: shipping.Change{}},
	"POST /v1/handlers/{job}/rollback": {id: "rollback", summary: "Serve an earlier version",
		body: rollbackRequest{}, answer: shipping.Change{}},
	"POST /v1/handlers/{job}/canary/accept": {id: "acceptCanary", summary: "Let the running canary take over",
		body: decisionRequest{}, answer: shipping.Change{}},
	"POST /v1/handlers/{job}/canary/reject": {id: "rejectCanary", summary: "Roll the running canary back",
		body: decisionRequest{}, answer: shipping.Change{}},
}

var parameters = map[string]parameter{
	"Guesthand-Id":     {"header", "string", "The id of the message"},
	"Idempotency-Key":  {"header", "string", "The broker drops a second message with the same key and job"},
	"traceparent":      {"header", "string", "The W3C trace context"},
	"after":            {"query", "string", "The last entry of the previous page, or its next"},
	"before":           {"query", "string", "Only before this time, in RFC 3339"},
	"Guesthand-Result": {"header", "string", "none, if no client will ask for the result"},
	"by":               {"query", "string", "time, queue or job, or several with commas"},
	"canary":           {"query", "number", "The percentage of the messages that the version gets as a canary"},
	"cause":            {"query", "string", "The id of a cause"},
	"customer":         {"query", "string", "Only this customer"},
	"delay":            {"query", "string", "A duration such as 30s"},
	"end":              {"query", "string", "failed or dead"},
	"failures":         {"query", "integer", "The canary is rolled back after so many failed messages: 3 by default, never with 0"},
	"for":              {"query", "string", "A duration such as 10m; without it, there is no end"},
	"from":             {"query", "integer", "The next of the previous page"},
	"here":             {"query", "boolean", "Only this host"},
	"id":               {"query", "string", "Only this message"},
	"job":              {"query", "string", "Only this job"},
	"label":            {"query", "string", "A name for the version, of at most 200 bytes"},
	"limit":            {"query", "integer", "The most items: at most 1000; by default 100, or all in a list with search"},
	"outcome":          {"query", "string", "Only this outcome"},
	"priority":         {"query", "string", "high, normal or low"},
	"queue":            {"query", "string", "Only this queue"},
	"search":           {"query", "string", "A part of the job, plan, customer or error, or a whole state"},
	"since":            {"query", "string", "Only from this time on, in RFC 3339"},
	"state":            {"query", "string", "waiting, succeeded, dead or cancelled"},
	"step":             {"query", "string", "minute or hour"},
	"strict":           {"query", "boolean", "Answer 404 if this host does not have the queue"},
	"successes":        {"query", "integer", "The canary takes over after so many successful messages: 100 by default, never with 0"},
	"text":             {"query", "string", "A part of the id, customer, signal or error"},
	"ticket":           {"query", "string", "Only the message with this ticket"},
	"use_file":         {"query", "boolean", "Remove only the versions in the store, so that each host serves its file again"},
	"values":           {"query", "boolean", "Also delete the values that the handler has stored"},
	"wait":             {"query", "string", "How long to wait for the end, such as 30s; at most a minute"},
}
