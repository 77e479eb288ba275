// Package config reads the configuration file and the sidecars of plug-ins. It reports every unknown key, wrong
// type and bad value at once, each as an Issue with file, line, key and a remedy. It opens no connections. Each
// driver describes its own settings (drivers.Kind), and each feature reads its own (Settings).
//
// Features import this package, so it cannot know them. host/config adds their settings, and gives users the types below. So a
// new exported field or method of those types is public.
package config

import (
	"fmt"
	"strings"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/config/policy"
	"github.com/guesthand/guesthand/host/internal/store/limit"
	"github.com/guesthand/guesthand/host/internal/store/schedule"
)

// Config is a checked configuration file. All defaults are set, and all paths are absolute.
type Config struct {
	File string // as given; "" without a file
	Dir  string // relative paths in the file start here

	Plugins       string        // the plug-in directory
	Data          string        // sockets, ledger, caches, broker stores
	Drain         time.Duration // how long a stopping host waits for runs
	Memory        uint64        // the most that the host may use, bytes; 0: the engine's default
	Loaded        int           // the most handlers that are loaded at a time; 0: the default
	TrustSidecars bool
	// Events is the queue for events. OnDead is the JOB or QUEUE/JOB that receives every dead letter.
	// "" switches either off.
	Events, OnDead string
	// Customer says where messages name their customer; "" if they do not.
	Customer limit.Key

	Brokers   map[string]Broker
	Queues    map[string]Queue
	Handlers  map[string]Handler // only what [handlers.JOB] says; the method Handler adds sidecar and defaults
	Plans     map[string]Plan    // nil without [plans]
	Schedules map[string]schedule.Schedule
	Resources []Resource // by name
	Limits    Limits
	Admin     Admin
	Ledger    Ledger
	Results   Results
	Trace     Trace
	Log       Log
	Store     Store

	// Warnings are about keys that are valid but probably not meant, such as a queue without retries.
	Warnings []Issue
	// Unchecked names the keys that LoadOffline has left out, because this machine lacks their variable, file or folder.
	Unchecked []Issue

	part *part          // nil unless the file was read offline
	own  map[string]any // see Keep
	live map[string]any // see KeepLive

	sharedStores      string // see SharedStores
	customerByDefault bool   // see CustomerIn

	logins        map[string]Resource // see ReadWithLogin
	brokerOrigins map[string]*origin
}

// Queue is [queues.NAME].
type Queue struct {
	Name        string
	Broker      string
	Concurrency int
	Lease       time.Duration
	Handler     string            // runs every message; "": the message names its job
	Jobs        map[string]string // from names in messages to jobs
	JobFrom     limit.Key         // where the messages of other producers name their job; "": as the broker offers
	Serves      []string          // the only jobs that run for it; nil: all
	Fair        limit.Key         // where messages name the customers that are served in turn; "": first come, first served
	Format      string            // in which other programs write the messages; "": guesthand's own
	Results     string            // the broker that gets the results of Celery's tasks, or ""
	UnknownJob  UnknownJob
	Retry       *policy.Policy // may be nil
	DeadKeep    time.Duration  // 0: for ever
	DeadMax     int            // 0: no limit
	Create      bool
	Names       map[string]string // [queues.NAME.nats] stream = ..., subject = ...
}

// UnknownJob says how often, and after what wait, a message is tried again if its job has no handler.
type UnknownJob struct {
	Wait  time.Duration
	Tries int // 0: no limit
}

// Handler is [handlers.JOB], or all settings of a job if it comes from Config.Handler.
type Handler struct {
	Job         string
	Timeout     time.Duration
	CPU         time.Duration // processor time of one run; 0: no limit
	Memory      uint64
	Concurrency int           // 0: only the queue's limit
	Rate        Rate          // zero: no limit
	Limits      []limit.Limit // over all hosts
	Unique      *Merge        // nil: not unique
	Debounce    *Merge        // nil: not debounced
	Priority    string        // of messages that are sent without one; "": normal
	Instances   string        // "fresh", "reuse" or "worker"; in Config.Handlers, "" if it is "auto" or not written
	Recycle     int
	Payload     int
	Result      int
	Error       int
	Log         int
	CallDepth   int
	Config      map[string]string
	Secrets     Secrets
	HTTP        *HTTP          // nil: not granted
	KV          *KV            // nil: not granted
	Record      *Record        // nil: no run is recorded
	Durable     *Durable       // nil: every run starts from the beginning
	Send        []string       // where it may send to: QUEUE or QUEUE/JOB
	SendMax     int            // messages in one run
	SendTotal   int            // messages that may follow from one message, directly or not; 0: no limit
	SendBytes   int            // in one run
	SHA256      string         // lower case hex; "" for any module
	Function    string         // the function to call in an Extism plug-in; "": its only one
	Retry       *policy.Policy // nil: the queue's

	// Grants has the settings of the capabilities that have no field above, by their keys. nil: not granted.
	Grants map[string]drivers.Settings

	// Plan is the plan within which the handler was deployed, and Customer is its owner. Both are "" for other handlers.
	Plan, Customer string

	SendAsCustomer bool // follow-up messages have the customer of their parent

	HidePayload bool     // the ledger keeps neither payload nor headers
	Redact      []string // names of headers and fields; see Redacted

	ScheduledElsewhere []string // periodic jobs of its program that need no schedule; "*": all
	OptionalPackages   []string // installed packages that its program may go on without; "*": all
	PreparePackages    []string // untested packages whose late imports and properties a script's start may evaluate

	SecretsAtStart bool     // the top level may read Secrets
	RandomAtStart  []string // packages and lines whose random numbers from the start messages may share

	StartTimeout  time.Duration // for the start of an instance
	CompileMemory uint64
	CompileTime   time.Duration // CPU time
	Optimize      bool

	given Keys // the keys that were written, because a written zero also wins over a sidecar
	// written is its table as the file has it, for Export. It is nil in the result of Config.Handler.
	written map[string]any

	fromSidecar *sidecarSecrets // nil unless its sidecar refers to secrets
}

// Rate is N runs per Per.
type Rate struct {
	N   int
	Per time.Duration
}

// Limits is [limits]: maximums for sidecars, and defaults for every handler.
type Limits struct {
	Memory      uint64        // max_memory
	Timeout     time.Duration // max_timeout
	CPU         time.Duration // max_cpu; 0: no maximum
	Concurrency int           // max_concurrency; 0: only the queue's limit
	Attempts    int           // max_attempts in a retry policy
	Stalls      int           // max_stalls in a retry policy
	Default     Handler       // for keys that neither [handlers.JOB] nor a sidecar has

	// AutoInstances is true if instances is "auto" or not written. Default.Instances is "fresh" then, but a module may
	// have another default.
	AutoInstances bool
}

// Store is [store]: where the values of all handlers are.
type Store struct {
	Broker string // "": each queue's own
	Key    Secret // encrypts journals, and authenticates deploys; "": a broker that only this host uses has its own for journals
	// OldKeys only read, while the hosts change their Key. Unused places are "". It is an array, so that a Store stays comparable.
	OldKeys [8]Secret
	// Handlers makes a deploy reach all hosts through Broker. It needs Key.
	Handlers bool
	// HandlersMax is how many bytes the deployed modules may take at Broker; 0: the default.
	HandlersMax int64
}

// Admin is [admin].
type Admin struct {
	Listen string           // "": the API is only on the socket
	Token  Secret           // has all rights. Unless Listen is loopback, it or one of Tokens is required.
	Tokens map[string]Token // by name
	// Hosts are the names by which clients reach a proxy in front of a loopback Listen.
	Hosts []string
	// Deploy lets clients of Listen replace handlers. It needs a token.
	Deploy bool
	// WebhookListen is a second address, which offers only the webhooks; "" for none.
	WebhookListen string
	// Cert and Key are PEM files for TLS on both addresses; "" for plain HTTP.
	Cert, Key string
}

// Ledger is [ledger].
type Ledger struct {
	Driver string // "sqlite" or "none"
	Path   string
	Keep   time.Duration // 0: for ever
	Max    int64         // bytes; 0: no limit
	Logs   int           // bytes of its log that a run keeps; 0: successes keep none
	// Payloads is how much of its payload a run keeps, in bytes; 0: nothing.
	Payloads int
}

// Results is [results].
type Results struct {
	Keep time.Duration // 0: no results are kept
	Max  int64         // bytes
}

// Log is [log].
type Log struct {
	Level  string // debug, info, warn, error
	Format string // "text", "json", or "" by terminal
}

// Issue is a mistake in a configuration, or a warning.
type Issue struct {
	File string
	Line int    // 0: unknown
	Key  string // dotted, such as queues.default.lease
	Text string // what is wrong, and a remedy
}

// String returns `config.toml:12: queues.default.lease: TEXT`.
func (i Issue) String() string {
	var b strings.Builder
	if i.File != "" {
		b.WriteString(i.File)
		if i.Line > 0 {
			fmt.Fprintf(&b, ":%d", i.Line)
		}
		b.WriteString(": ")
	}
	if i.Key != "" {
		b.WriteString(i.Key + ": ")
	}
	return b.String() + i.Text
}

// Error has all mistakes in a file, in the order of its lines.
type Error struct{ Issues []Issue }

// Error returns one line for each issue.
func (e *Error) Error() string {
	lines := make([]string, len(e.Issues))
	for i, issue := range e.Issues {
		lines[i] = issue.String()
	}
	return strings.Join(lines, "\n")
}

// Route returns the job that runs a message: the queue's handler, else what its jobs table says, else the
// job that the message names.
func (q *Queue) Route(job string) string {
	if q.Handler != "" {
		return q.Handler
	}
	if ours, ok := q.Jobs[job]; ok {
		return ours
	}
	return job
}
