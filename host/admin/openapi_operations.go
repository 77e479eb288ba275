package admin

import (
	"net/http"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host"
	"github.com/guesthand/guesthand/host/internal/config/plugindir"
	"github.com/guesthand/guesthand/host/internal/config/records"
	"github.com/guesthand/guesthand/host/internal/fleet/api"
	"github.com/guesthand/guesthand/host/internal/fleet/peers"
	"github.com/guesthand/guesthand/host/internal/fleet/runlog"
	"github.com/guesthand/guesthand/host/internal/ledger"
	"github.com/guesthand/guesthand/host/internal/pipeline/worker"
	"github.com/guesthand/guesthand/host/internal/store/causes"
)

const anyBytes api.Media = "application/octet-stream"

// probeAnswer is the answer of a health check.
type probeAnswer struct {
	Status  string   `json:"status"`
	Reasons []string `json:"reasons,omitzero"`
}

// entryAnswer names the dead letter that was replayed or dropped.
type entryAnswer struct {
	Entry string `json:"entry"`
}

// operations has an entry for each of the server's own routes.
var operations = map[string]api.Operation{
	"GET /{$}": {ID: "dashboard", Summary: "The dashboard",
		Answer: api.Media("text/html")},
	"GET /healthz": {ID: "checkAlive", Summary: "The liveness check",
		Answer: probeAnswer{}},
	"GET /readyz": {ID: "checkReady", Summary: "The readiness check",
		Answer: probeAnswer{}},
	"GET /metrics": {ID: "getMetrics", Summary: "The metrics for Prometheus",
		Answer: api.Media("text/plain")},
	"GET /v1/openapi.json": {ID: "getOpenAPI", Summary: "This document",
		Answer: object{}},
	"GET /v1/token": {ID: "getToken", Summary: "The name and rights of the request's token",
		Answer: rights{}},
	"POST /v1/queues/{queue}/jobs/{job}": {ID: "send", Summary: "Send the body as the payload of a message",
		Parameters: "delay priority Idempotency-Key Guesthand-Id Guesthand-Result traceparent", Body: anyBytes, Answer: sent{}, Status: http.StatusAccepted},
	"POST /v1/queues/{queue}/messages": {ID: "sendMany", Summary: "Send 1 to 1000 messages; each can have its own error",
		Body: sendRequest{}, Answer: sendResponse{}},
	"POST /v1/queues/{queue}/messages/{id}/cancel": {ID: "cancel", Summary: "Cancel a message",
		Parameters: "job ticket entry", Answer: cancelResponse{}},
	"POST /v1/queues/{queue}/messages/{id}/promote": {ID: "promote", Summary: "Start a delayed message now",
		Parameters: "job ticket entry", Answer: api.Started{}},
	"POST /v1/queues/{queue}/signals/{name...}": {ID: "signal", Summary: "Send a signal to durable handlers",
		Body: anyBytes, Answer: host.Signalled{}},
	"GET /v1/messages/{id}": {ID: "getMessage", Summary: "The state, progress and result of a message",
		Parameters: "queue job ticket strict wait", Answer: Fate{}},
	"GET /v1/messages/{id}/calls": {ID: "listCalls", Summary: "What the runs of a message asked and were answered",
		Parameters: "queue! job!", Answer: host.Gathered[records.Transcript]{}},
	"GET /v1/hosts": {ID: "listHosts", Summary: "All hosts",
		Answer: host.Gathered[host.HostStatus]{}},
	"GET /v1/overview": {ID: "getOverview", Summary: "The data of the dashboard's first view",
		Parameters: "search after limit", Answer: overviewPage{}},
	"GET /v1/live": {ID: "followOverview", Summary: "The overview, once a second",
		Parameters: "limit", Answer: api.Media("text/event-stream")},
	"GET /v1/setup": {ID: "getSetup", Summary: "The effective configuration",
		Parameters: "job customer search after limit", Answer: setupPage{}},
	"GET /v1/queues": {ID: "listQueues", Summary: "The queues with their counts",
		Answer: api.List[host.QueueStatus]{}},
	"GET /v1/runs": {ID: "listRuns", Summary: "The runs, newest first",
		Parameters: "queue job outcome id since before customer text deep end here limit", Answer: host.Gathered[ledger.Row]{}},
	"GET /v1/logs": {ID: "listLogs", Summary: "The newest lines that handlers have logged on all hosts, oldest first",
		Parameters: "queue job id customer level since until active lines", Answer: runlog.Page{}},
	"GET /v1/history": {ID: "getHistory", Summary: "How runs ended over time",
		Parameters: "step queue job customer since by", Answer: host.History{}},
	"GET /v1/waiting": {ID: "listWaiting", Summary: "The unfinished messages",
		Parameters: "queue job id customer text here limit", Answer: host.Gathered[worker.Waiting]{}},
	"GET /v1/queues/{queue}/messages": {ID: "listMessages", Summary: "The waiting and delayed messages at the queue's broker",
		Parameters: "state job customer after limit", Answer: peers.Backlog{}},
	"GET /v1/problems": {ID: "listProblems", Summary: "The problems, the most urgent first",
		Parameters: "job customer all search after limit", Answer: listPage[host.Problem]{}},
	"POST /v1/problems/{id}/acknowledge": {ID: "acknowledgeProblem", Summary: "End a problem that lies in the past, until it happens again",
		Answer: host.Problem{}},
	"GET /v1/causes": {ID: "listCauses", Summary: "The causes of dead letters",
		Parameters: "queue job customer", Answer: api.List[causes.Cause]{}},
	"GET /v1/queues/{queue}/dead": {ID: "listDead", Summary: "The dead letters, oldest first",
		Parameters: "cause job customer after limit", Answer: letterPage{}},
	"GET /v1/queues/{queue}/dead/{id}": {ID: "getDead", Summary: "The dead letters with a message id or entry",
		Answer: api.List[drivers.DeadLetter]{}},
	"POST /v1/queues/{queue}/dead/{id}/replay": {ID: "replayDead", Summary: "Replay the dead letter with this entry",
		Answer: entryAnswer{}},
	"DELETE /v1/queues/{queue}/dead/{id}": {ID: "dropDead", Summary: "Delete the dead letter with this entry",
		Answer: entryAnswer{}},
	"POST /v1/batches": {ID: "startBatch", Summary: "Replay or drop many dead letters",
		Body: batchRequest{}, Answer: host.Batch{}},
	"GET /v1/batches": {ID: "listBatches", Summary: "The latest batches",
		Answer: api.List[host.Batch]{}},
	"GET /v1/batches/{id}/letters": {ID: "getBatchLetters", Summary: "The dead letters of a batch that has not begun",
		Answer: api.Media("application/x-ndjson")},
	"DELETE /v1/batches/{id}": {ID: "stopBatch", Summary: "Stop a batch",
		Answer: struct{}{}},
	"POST /v1/queues/{queue}/pause": {ID: "pause", Summary: "Pause a queue or a job of it",
		Parameters: "job for here", Answer: struct{}{}},
	"POST /v1/queues/{queue}/resume": {ID: "resume", Summary: "End the pauses of a queue or a job of it",
		Parameters: "job here", Answer: struct{}{}},
	"POST /v1/reload": {ID: "reload", Summary: "Read the configuration again",
		Answer: Reloaded{}},
	"GET /v1/handlers": {ID: "listHandlers", Summary: "The handlers",
		Parameters: "job customer search after limit", Answer: listPage[plugindir.Status]{}},
}

var parameters = map[string]api.Parameter{
	"Guesthand-Id":     {In: "header", Kind: "string", Description: "The id of the message"},
	"Idempotency-Key":  {In: "header", Kind: "string", Description: "The broker drops a second message with the same key and job"},
	"traceparent":      {In: "header", Kind: "string", Description: "The W3C trace context"},
	"active":           api.Query("string", "Only the runs that had not ended at this time, in RFC 3339"),
	"after":            api.Query("string", "The last entry of the previous page, or its next"),
	"before":           api.Query("string", "Only before this time, in RFC 3339"),
	"Guesthand-Result": {In: "header", Kind: "string", Description: "none, if no client will ask for the result"},
	"by":               api.Query("string", "time, queue or job, or several with commas; for usage: day, queue, job, customer or plan"),
	"cause":            api.Query("string", "The id of a cause"),
	"customer":         api.Query("string", "Only this customer; in a deploy, the customer that a new handler belongs to"),
	"delay":            api.Query("string", "A duration such as 30s"),
	"end":              api.Query("string", "failed or dead"),
	"entry":            api.Query("string", "Only the message with this entry in the list of its queue"),
	"for":              api.Query("string", "A duration such as 10m; without it, there is no end"),
	"all":              api.Query("boolean", "List the problems of customers' handlers one by one"),
	"here":             api.Query("boolean", "Only this host"),
	"id":               api.Query("string", "Only this message"),
	"job":              api.Query("string", "Only this job"),
	"level":            api.Query("string", "The lowest level: debug, info, warn or error"),
	"lines":            api.Query("integer", "The most lines: 100 by default, at most 100000"),
	"limit":            api.Query("integer", "The most items: at most 1000; by default 100, or all in a list with search"),
	"outcome":          api.Query("string", "Only this outcome"),
	"priority":         api.Query("string", "high, normal or low"),
	"queue":            api.Query("string", "Only this queue"),
	"search":           api.Query("string", "A part of the job, plan, customer or error, or a whole state"),
	"since":            api.Query("string", "Only from this time on, in RFC 3339"),
	"state":            api.Query("string", "waiting, succeeded, dead or cancelled; for a queue, waiting or delayed"),
	"step":             api.Query("string", "minute or hour"),
	"strict":           api.Query("boolean", "Answer 404 if this host does not have the queue"),
	"deep":             api.Query("boolean", "Also look for text in payloads, headers, logs and results; needs the role inspect or operate"),
	"text":             api.Query("string", "A part of the id, customer, signal or error"),
	"until":            api.Query("string", "Only before this time, in RFC 3339"),
	"ticket":           api.Query("string", "Only the message with this ticket"),
	"wait":             api.Query("string", "How long to wait for the end, such as 30s; at most a minute"),
}
