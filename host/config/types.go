package config

import "github.com/guesthand/guesthand/host/internal/config"

// The parts of a configuration. The types that they stand for describe the fields and methods.
type (
	Config     = config.Config     // a checked configuration file: all defaults are set, and all paths are absolute
	Broker     = config.Broker     // [brokers.NAME]
	Queue      = config.Queue      // [queues.NAME]
	UnknownJob = config.UnknownJob // a queue's unknown_job
	Plan       = config.Plan       // [plans.NAME]
	Resource   = config.Resource   // something that handlers share, such as [databases.NAME]
	Limits     = config.Limits     // [limits]
	Store      = config.Store      // [store]
	Admin      = config.Admin      // [admin]
	Token      = config.Token      // [admin.tokens.NAME]
	Ledger     = config.Ledger     // [ledger]
	Results    = config.Results    // [results]
	Log        = config.Log        // [log]
	Trace      = config.Trace      // [trace]

	Handler     = config.Handler     // [handlers.JOB], or all settings of a job if it comes from Config.Handler
	Sidecar     = config.Sidecar     // plugins/JOB.toml
	Resolved    = config.Resolved    // the settings of a job, and how they came about
	HTTP        = config.HTTP        // a handler's http
	Proxy       = config.Proxy       // its http.proxy
	Certificate = config.Certificate // a client certificate with its private key
	KV          = config.KV          // a handler's kv
	Durable     = config.Durable     // a handler's durable
	Record      = config.Record      // a handler's record
	Merge       = config.Merge       // a handler's unique or debounce
	Rate        = config.Rate        // N runs per Per

	Secret  = config.Secret  // a string that fmt, JSON and slog print as redacted
	Secrets = config.Secrets // values by name, of which they print only the names
	Issue   = config.Issue   // a mistake in a configuration, or a warning
	Error   = config.Error   // all mistakes in a file, in the order of its lines
)
