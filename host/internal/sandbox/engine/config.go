package engine

import (
	"cmp"
	"time"

	"github.com/guesthand/guesthand/drivers"
	"github.com/guesthand/guesthand/host/internal/base/bytesize"
	"github.com/guesthand/guesthand/host/internal/sandbox/engine/internal/compile"
)

// Config holds one handler's settings for the engine. A zero value means the default.
type Config struct {
	Job       string
	Memory    uint64            // the limit of an instance in bytes, default 64 MiB; rounded down to whole 64 KiB pages
	Timeout   time.Duration     // the limit of a run, without the start of an instance; default 30 s
	Result    int               // the limit of a run's output in bytes; default 1 MiB
	ErrorText int               // an error text is cut after this many bytes; default 16 KiB
	Log       int               // a run's log text beyond this many bytes is dropped; default 256 KiB
	CallDepth int               // the limit of nested calls in the guest; default 10000
	Instances Instances         // default Fresh, but Reuse for JavaScript that the first release built
	Recycle   int               // an instance is replaced after this many runs; default 10000
	Values    map[string]string // the guest reads these as the attributes config.NAME
	Secrets   map[string]string // the guest reads these as the attributes secret.NAME; they are never logged
	Hidden    map[string]string // further secrets, which the guest is not given but may meet in an answer
	Function  string            // the entry function of an Extism plug-in; "": the only one it exports
	Send      []string          // queues that message_send may name
	Sends     int               // how many messages a run may send; default 10000
	SendBytes int               // the limit of those messages' heads and bodies in bytes; default 16 MiB
	KVBytes   int64             // the bucket's limit for keys and values in bytes; 0 if only the bucket knows it
	HTTP      HTTP              // makes the handler's requests; nil: HTTP is not granted
	HTTPCalls int               // how many requests a run may make; default 10000
	Origin    *Origin           // the time and seed of every start, for repeatable runs; nil: real ones
	Reads     []string          // URLs whose requests change nothing, whatever their method; for durable runs
	Durable   bool              // the handler is durable; only a replay, which has no journal, needs to be told
	// Grants has the settings of the capabilities that have no field above, by their keys.
	Grants map[string]drivers.Settings

	// Home has what Worker instances use between messages.
	Home Home

	// CPU limits the processor time of a run, without the start of an instance; 0 means no limit. For a customer's
	// handler it includes that start.
	CPU time.Duration
	// OnCPU, if set, is told of the processor time that no Result has: that of Module.Start, and that of Worker instances
	// between messages. Several goroutines may call it at once.
	OnCPU func(time.Duration)

	// SecretsAtStart lets an instance read Secrets while it starts, so they may become part of its image.
	SecretsAtStart bool
	// RandomAtStart names the packages and lines whose random numbers from the start all messages may share.
	RandomAtStart []string
	// StartTimeout limits the start of an instance; default 30 s.
	StartTimeout time.Duration
	// CompileMemory (bytes, default 2 GiB) and CompileTime (processor time, default 2 min) limit the process of
	// Options.Compiler that compiles this module.
	CompileMemory uint64
	CompileTime   time.Duration
	// NoOptimize compiles the module's code as it is, with only the counters for its limits.
	NoOptimize bool

	// Customer is "" unless the handler belongs to a plan.
	Customer string
	// PreparePackages is the handler's setting of that name.
	PreparePackages []string
	// Digest is the SHA-256 of DigestOf in hex, or "". The engine trusts it if it is given that very slice, and finds compiled code by
	// it. A program may put its own function between the two, which changes the module.
	Digest   string
	DigestOf []byte
	// Earlier is true for a version that only finishes durable messages.
	Earlier bool
	// Images keeps the result of the module's start. It may be nil.
	Images Images
	// StartLog, if it is set, gets the log of Module.Start, which then does not go to the host's log.
	StartLog *StartLog
}

// plainValues returns c without the fields that a start cannot see, or that point to the host's objects. They differ between two loads.
func (c Config) plainValues() Config {
	c.HTTP, c.Home, c.OnCPU, c.Origin, c.Images, c.StartLog = nil, Home{}, nil, nil, nil, nil
	c.Digest, c.DigestOf, c.Earlier = "", nil, false
	return c
}

// takeDigest returns the digest of wasm if the caller knows it, or "". Afterwards c does not keep the module's bytes in memory.
func (c *Config) takeDigest(wasm []byte) string {
	known := c.DigestOf
	c.DigestOf = nil
	if len(wasm) == 0 || len(known) != len(wasm) || &known[0] != &wasm[0] {
		return ""
	}
	return c.Digest
}

// withDefaults sets the defaults that Config documents, except for Instances, which depends on the module.
func (c Config) withDefaults() Config {
	if c.Memory == 0 {
		c.Memory = 64 << 20
	}
	// wazero v1.12.0 takes a memory of exactly 4 GiB for an empty one.
	c.Memory = min(c.Memory, 1<<32-pageSize) / pageSize * pageSize
	c.CompileMemory = max(cmp.Or(c.CompileMemory, 2<<30), compile.MinMemory)
	setDefault(&c.Timeout, 30*time.Second)
	setDefault(&c.StartTimeout, 30*time.Second)
	setDefault(&c.CompileTime, 2*time.Minute)
	setDefault(&c.Result, 1<<20)
	setDefault(&c.ErrorText, 16<<10)
	setDefault(&c.Log, 256<<10)
	setDefault(&c.CallDepth, 10000)
	setDefault(&c.Recycle, 10000)
	setDefault(&c.Sends, 10000)
	setDefault(&c.SendBytes, 16<<20)
	setDefault(&c.HTTPCalls, 10000)
	return c
}

func setDefault[T int | time.Duration](v *T, d T) {
	if *v <= 0 {
		*v = d
	}
}

// sizeText formats a number of bytes in the notation of the configuration file.
func sizeText(n uint64) string { return bytesize.Text(n) }

// memoryText is the error text of a run that has reached the handler's memory limit.
func (c *Config) memoryText() string {
	return "memory limit of " + sizeText(c.Memory) + " reached (memory)"
}
